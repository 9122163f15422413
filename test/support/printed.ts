/** Replaced because `inspect` shows the members of an error of Effect 4 instead of its message. */
import { Cause } from "effect"

/** An error as the usual functions print it. */
export const printed = (error: Error): ReadonlyArray<string> => [String(error), Cause.pretty(Cause.fail(error))]
