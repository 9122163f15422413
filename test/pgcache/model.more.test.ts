/** The judges of the model of `PgCache` notice each planted fault. */
import { describe } from "@effect/vitest"
import { faults } from "../lab/model/pgcache/faults.js"
import { type Fault, findsFaults } from "../lab/model/pgcache/suite.js"
import { isInstalled } from "../support/postgres.js"

describe.skipIf(!isInstalled)("the model of PgCache", () => {
  findsFaults(Object.keys(faults) as Array<Fault>)
})
