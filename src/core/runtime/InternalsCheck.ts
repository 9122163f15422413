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

const checkEffect = async (report: (missing: Missing) => void): Promise<void> => {
  const lacks = (member: string, consequence: string) => report({ owner: "Effect", member, consequence })
  if (!EffectInternals.showsRequests() || !EffectInternals.showsBatches()) {
    lacks(
      "the members supervisor and _stack of a fiber",
      "a resolver without Resolver.forCallers gives its tags to all running loads, and neither hits nor writes while a tenant is served"
    )
  }
  if (!EffectInternals.namesSchedulers()) {
    lacks(
      "the scheduler in the context of a resolver",
      "any fiber may count as a resolver without Resolver.forCallers, which neither hits nor writes while a tenant is served"
    )
  }
  if (!EffectInternals.showsChildren())
    lacks("the member _children of a fiber", "the reads in together do not share a confirmation")
  if (!EffectInternals.showsWaiters())
    lacks("the members effect and resumes of a Deferred", "reads that wait for others are slower")
  if (!(await EffectInternals.proveTransactionKey())) {
    lacks(
      "the reference effect/sql/CurrentTransactionService",
      "stores search all services of their callers for a transaction, which is slower"
    )
  }
}

let checked: Promise<void> | undefined

/** Runs the feature tests once for the process. It does not wait for one that has to load a module. */
export const start: Effect.Effect<void> = Effect.map(Effect.context<never>(), (runtime) => {
  if (checked !== undefined) return
  const warn = (missing: Missing) => void Effect.runForkWith(runtime)(Effect.logWarning(warning(missing)))
  NodeInternals.check(warn)
  checked = checkEffect(warn)
})

/** Ends when the check that was started has given all its warnings. */
export const finished = async (): Promise<void> => checked
