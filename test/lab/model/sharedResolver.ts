/** Runs the reads of several loads in the body of one resolver. */

import { Effect, Latch, Request } from "effect"
import * as Requests from "../../support/Requests.ts"
import type { Caller } from "./History.ts"
import type { Read } from "./Program.ts"
import type { Act, Scene } from "./Scene.ts"
import type { Code } from "./Servers.ts"

class Run extends Request.TaggedClass("Run")<{ readonly act: Effect.Effect<void> }, void, never> {}

/** A load waits so many milliseconds for others, so that their requests meet in a batch. */
const gatheringTime = 5

const runAll = (batch: ReadonlyArray<Run>) =>
  Effect.forEach(batch, (run) => Effect.andThen(run.act, Requests.succeed(run, undefined)), {
    concurrency: "unbounded",
    discard: true
  })

const make = ({ GhostDB, Resolver }: Code, isPlain: boolean) => {
  const plain = Requests.makeBatched(runAll)
  const resolver = isPlain ? plain : Resolver.forCallers(plain)
  const gathered = Latch.makeUnsafe()
  return (act: Act): Act =>
    Effect.gen(function* () {
      const request = new Run({ act: Effect.provideService(act, GhostDB, yield* GhostDB) })
      yield* Effect.forkChild(Effect.delay(gathered.release, gatheringTime))
      yield* gathered.await
      yield* Effect.request(request, resolver)
    })
}

/** Each load gets all tags of its batch, so only equal reads share a resolver. Their namespaces may differ. */
const resolvers = new WeakMap<Caller, Map<string, (act: Act) => Act>>()

export const inSharedResolver = ({ by, code, loading }: Scene, read: Read, act: Act): Act => {
  if (!read.isInResolver || loading === undefined) return act
  const [own, name] = [resolvers.get(by) ?? new Map<string, (act: Act) => Act>(), JSON.stringify(read)]
  const ask = own.get(name) ?? make(code, read.isInResolver === "plain")
  resolvers.set(by, own.set(name, ask))
  return ask(act)
}
