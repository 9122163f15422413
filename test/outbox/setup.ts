/**
 * Gives the tests of this folder time limits that a slow machine cannot reach. They lie below that of `until`, so a wait
 * that hangs still ends with the outbox's own reason. Files share their process, so the defaults come back afterwards.
 */
import { afterAll, beforeEach, expect } from "vitest"
import { timeLimits } from "../../src/tables/connection/TimeLimits.js"
import { defaults } from "./timeLimits.js"

if (expect.getState().testPath?.includes("/test/outbox/")) {
  const outOfReach = Object.fromEntries(Object.keys(defaults).map((name) => [name, 60_000]))
  beforeEach(() => void Object.assign(timeLimits, outOfReach))
  afterAll(() => void Object.assign(timeLimits, defaults))
}
