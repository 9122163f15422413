/** The client's promises, which must hold whatever happens. Each is a function that returns how a history breaks it. */
import * as Blame from "./invariants/blame.ts"
import * as Cache from "./invariants/cache.ts"
import type { Invariant } from "./invariants/common.ts"
import * as Fresh from "./invariants/fresh.ts"
import * as Kept from "./invariants/kept.ts"
import * as Time from "./invariants/time.ts"
import * as Values from "./invariants/values.ts"
import type { History } from "./World.ts"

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
