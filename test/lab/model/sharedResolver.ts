/** Runs the reads of several loads in the body of one resolver, which has `Resolver.forCallers`. */
import { Effect, Request, RequestResolver } from "effect"
import type { Caller } from "./History.js"
import type { Read } from "./Program.js"
import type { Act, Scene } from "./Scene.js"

class Run extends Request.TaggedClass("Run")<void, never, { readonly act: Effect.Effect<void> }> {}

/** Each load gets all tags of its batch, so only equal reads share a resolver. Their namespaces may differ. */
const resolvers = new WeakMap<Caller, Map<string, RequestResolver.RequestResolver<Run>>>()

/** Loads wait for the next multiple of so many milliseconds, so that their requests meet in a batch. */
const beat = 5

/** Releases before 0.5.0 lack `forCallers`, and Effect 3 does not split a batch by transaction. Those reads run directly. */
export const inSharedResolver = ({ by, code, loading, moment, postponed }: Scene, read: Read, act: Act): Act => {
  if (!read.isInResolver || loading === undefined || !("forCallers" in code.Resolver) || postponed !== undefined)
    return act
  const [own, name] = [resolvers.get(by) ?? new Map(), JSON.stringify(read)]
  const resolver: RequestResolver.RequestResolver<Run> =
    own.get(name) ?? code.Resolver.forCallers(RequestResolver.fromEffect(({ act }: Run) => act))
  resolvers.set(by, own.set(name, resolver))
  return Effect.flatMap(code.GhostDB, (db) => {
    const request = new Run({ act: Effect.provideService(act, code.GhostDB, db) })
    return Effect.delay(Effect.request(request, resolver), beat - (moment() % beat))
  })
}
