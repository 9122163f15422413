/**
 * Gives the tests that run the outbox time limits that a slow machine cannot reach. They lie below that of `until`, so a
 * wait that hangs still ends with the outbox's own reason. Files share their process, so the defaults come back
 * afterwards.
 */
import { afterAll, beforeEach, expect } from "vitest"
import { timeLimits } from "../../src/tables/connection/TimeLimits.ts"
import { defaults } from "./timeLimits.ts"

const folders = /\/test\/(?:outbox|tables\/(?:connection|declare|driver|triggers))\//

if (folders.test(expect.getState().testPath ?? "")) {
  const outOfReach = Object.fromEntries(Object.keys(defaults).map((name) => [name, 60_000]))
  beforeEach(() => void Object.assign(timeLimits, outOfReach))
  afterAll(() => void Object.assign(timeLimits, defaults))
}
