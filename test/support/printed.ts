/** How errors are shown. */
import { Cause } from "effect"

/** An error as the usual functions print it. */
export const printed = (error: Error): ReadonlyArray<string> => [String(error), Cause.pretty(Cause.fail(error))]
