/** Runs before each test file. */
import { setImmediate } from "node:timers/promises"
import { afterEach, beforeEach, chai } from "@effect/vitest"
import { Option } from "effect"
import * as FastCheck from "fast-check"
import { tenants } from "../src/cache/context/Namespaces.ts"
import * as StorePrefixes from "../src/core/backend/StorePrefixes.ts"
import * as Patience from "../src/pgcache/log/Patience.ts"
import * as Account from "../src/pgcache/memory/Account.ts"
import { registry } from "../src/pgcache/read/DuplicateNames.ts"

// Files share their process, and a query whose name an earlier file has taken would not be shared.
registry.byName = new Map()

import * as Planner from "../src/tables/derive/Planner.ts"

// On a busy machine, any connection of `PgCache` could pass for silent.
Patience.limits.silence = Infinity
// And any plan for late.
Planner.limits.wait = 3_600_000
// Many tests waste loads on purpose, and a load's price depends on its time. The tests of admission set their own limit.
Account.limits.waste = 1e9
Account.limits.freeLoads = 0

// Files share their process, and a store would refuse the keys under the longer prefixes of earlier files.
StorePrefixes.all.clear()

// Tests share their process, and after an earlier test's tenants no load would be cached outside namespaces.
beforeEach(() => {
  tenants.exist = false
})

// Properties try the same values in every run: one that fails, fails again. Remove it to try others.
FastCheck.configureGlobal({ seed: 1 })

// Lets the event loop turn between two tests. The runner gives up on a process that is silent for a minute, which can happen on a
// busy machine in a series of tests that never wait. Only the second turn is sure to have read the runner's replies.
afterEach(() => setImmediate().then(() => setImmediate()))

// If two values have a different number of keys, chai compares what they iterate over. An Option iterates over one object without
// visible members, so that a none would equal a some.
const comparator = (left: unknown, right: unknown): boolean | null =>
  Option.isOption(left) && Option.isOption(right) && left._tag !== right._tag ? false : null

chai.config.deepEqual = (left: unknown, right: unknown) => chai.util.eql(left, right, { comparator })
