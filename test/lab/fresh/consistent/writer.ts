/** A process that changes its keys, and tells the readers as soon as a write has returned. Its argument is a {@link Work}. */
import { createSocket } from "node:dgram"
import { Effect, References } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Random from "../../simulation/Random.ts"
import type { Cache } from "../user.ts"
import { clientOf, keys, type News, now, sourceIn, storeOf, tagOf, wayOf, writers } from "./application.ts"

export interface Work {
  readonly cache: Cache
  readonly source: string
  readonly seed: number
  readonly pace: number
  /** It changes the keys that have this rest. */
  readonly me: number
  /** The UDP ports of the readers. */
  readonly readers: ReadonlyArray<number>
}

/** It sends this after each write. */
export type Outcome = "returned" | "failed"

const work: Work = JSON.parse(process.argv[2] ?? "")
const [source, socket] = [sourceIn(work.source), createSocket("udp4")]
const random = Random.make(work.seed, `writer ${work.me}`)
const own = keys.filter((key) => key % writers === work.me)

const write = (key: number, version: number): Effect.Effect<unknown, unknown, GhostDB> => {
  const way = wayOf(key)
  if (way === "expireTags") return GhostDB.expireTags([tagOf(key)])
  return way === "put" ? storeOf(key).put(`${key}`, version) : storeOf(key).delete(`${key}`)
}

/** A writer waits so many milliseconds at most for the readers. Without the wait, slow ones would never hold a key. */
const patience = 300

/** Tells the readers, and ends when all have read. */
const tell = (news: string) =>
  Effect.callback<void>((resume) => {
    let open = work.readers.length
    socket.removeAllListeners("message").on("message", (answer) => {
      if (answer.toString() === news && --open === 0) resume(Effect.void)
    })
    for (const port of work.readers) socket.send(news, port, "127.0.0.1")
  })

const change = Effect.gen(function* () {
  yield* Effect.sleep(random.between(0, 40 / work.pace))
  const key = random.pick(own)
  const version = source.read(key) + 1
  source.write(key, version)
  const hasReturned = yield* Effect.isSuccess(write(key, version))
  if (hasReturned) yield* Effect.timeoutOption(tell(JSON.stringify([key, version, now()] satisfies News)), patience)
  process.send?.((hasReturned ? "returned" : "failed") satisfies Outcome)
})

process.on("disconnect", () => process.exit(0))
await new Promise<void>((resolve) => socket.bind(0, "127.0.0.1", resolve))
await Effect.forever(change).pipe(
  Effect.provide(clientOf(work.cache)),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.runPromise
)
