/** What a judge has to say against a run. */
import type { Read } from "../History.ts"

export interface Finding {
  /** The number of the rule and how it is broken, as in "R1, an old value". A program is shrunk while it keeps this. */
  readonly rule: string
  readonly detail: string
}

export const shown = ({ began, by, entry }: Read): string =>
  `client ${by.client}'s read of ${entry.name} at ${began.toFixed(1)}`
