/** The client's promises, which must hold whatever happens. Each is a function that returns how a history breaks it. */
import * as Blame from "./invariants/blame.js"
import * as Cache from "./invariants/cache.js"
import type { Invariant } from "./invariants/common.js"
import * as Fresh from "./invariants/fresh.js"
import * as Kept from "./invariants/kept.js"
import * as Time from "./invariants/time.js"
import * as Values from "./invariants/values.js"
import type { History } from "./World.js"

/** The promises by name. */
export const invariants: Readonly<Record<string, Invariant>> = {
  ...Time,
  ...Blame,
  ...Values,
  ...Cache,
  ...Fresh,
  ...Kept
}

/** A promise that a history breaks. */
export interface Violation {
  readonly invariant: string
  readonly details: ReadonlyArray<string>
}

/** All promises that a history breaks. */
export const violations = (history: History): ReadonlyArray<Violation> =>
  Object.entries(invariants).flatMap(([invariant, check]) => {
    const details = check(history)
    return details.length === 0 ? [] : [{ invariant, details }]
  })
