/**
 * A process with a rate limiter. Its arguments are nodes, or the URL of a Redis. Answers how many of the calls in a
 * message pass.
 */
import { Effect, Layer } from "effect"
import { Client, GhostDB, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { type Call, limiterOn, passed } from "../../support/limits.ts"

export interface Calls {
  readonly call: Call
  readonly times: number
  readonly concurrency: number
}

const nodes = process.argv.slice(2)
const client: Layer.Layer<GhostDB, unknown> = nodes[0]?.startsWith("redis:")
  ? Redis.layer({ url: nodes })
  : Layer.provide(Client.layer({ nodes }), SocketTransport.layer)

const answering = (answer: unknown) =>
  Effect.callback<Calls>((resume) => {
    process.once("message", (calls: Calls) => resume(Effect.succeed(calls))).send?.(answer)
  })

process.on("disconnect", () => process.exit())
await Effect.gen(function* () {
  const limiter = yield* limiterOn(yield* GhostDB)
  for (let answer: unknown = "ready"; ;) {
    const { call, concurrency, times } = yield* answering(answer)
    answer = yield* Effect.catch(passed(limiter, call, times, concurrency), (error) => Effect.succeed(String(error)))
  }
}).pipe(Effect.scoped, Effect.provide(client), Effect.runPromise)
