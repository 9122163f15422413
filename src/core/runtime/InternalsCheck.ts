/** Warns of the private members of Effect and Node.js that are missing. `src/core/README.md` lists them. */
import * as Effect from "effect/Effect"
import * as EffectInternals from "./EffectInternals.ts"
import type { Missing } from "./FeatureTests.ts"
import * as NodeInternals from "./NodeInternals.ts"

/** The warning for a missing member. Its owner may be too old or too new, so the text has the remedy for each. */
export const warning = ({ consequence, member, owner }: Missing): string =>
  `GhostDB: this version of ${owner} lacks ${member}, so ${consequence}. ` +
  `Use ${owner} ${owner === "Effect" ? EffectInternals.oldest : "26"} or later. ` +
  `If you do, upgrade effect-ghostdb, or go back to an earlier version of ${owner}`

let checked: Promise<void> | undefined

/**
 * Checks the private members of Effect and Node.js that this package uses, once for the process, and logs a warning for
 * each that is missing. It does not wait for a feature test that has to load a module.
 */
export const start: Effect.Effect<void> = Effect.map(Effect.context<never>(), (runtime) => {
  if (checked !== undefined) return
  const warn = (missing: Missing) => void Effect.runForkWith(runtime)(Effect.logWarning(warning(missing)))
  NodeInternals.check(warn)
  checked = EffectInternals.check(warn)
})

/** Ends when the check that was started has given all its warnings. */
export const finished = async (): Promise<void> => checked
