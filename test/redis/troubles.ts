/** What the tests of troubles in a Cluster and under Sentinel share. */
import * as Net from "node:net"
import { Clock, Duration, Effect, Layer, Option } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as Clocks from "../support/Clocks.ts"
import { listening } from "../support/listening.ts"
import { recorder } from "../support/recorder.ts"
import { poll } from "../support/until.ts"
import { call, countKeys, type Server } from "./servers.ts"

/** With these, a command that waits for its timeout fails the test. */
export const patient = { attemptTimeout: "1 hour", deadline: "1 day" } as const

/** Repeats a command until it succeeds, for a client whose timeouts a busy machine may exceed. Fails after many tries. */
export const eventually = <A, E, R>(command: Effect.Effect<A, E, R>) =>
  Effect.retry(
    Effect.tapError(command, () => Effect.sleep("50 millis")),
    { times: 400 }
  )

const turn = Effect.promise(() => new Promise(setImmediate))

/** The real clock, which can also skip time. */
const skippable = () => {
  const sleepers = new Map<() => void, number>()
  let skipped = 0
  const now = () => performance.now() + skipped
  const clock = Clocks.make({
    wall: () => Date.now() + skipped,
    monotonic: () => process.hrtime.bigint() + BigInt(skipped) * 1_000_000n,
    sleep: (duration) =>
      Effect.callback<void>((resume) => {
        const end = () => {
          clearTimeout(timer)
          sleepers.delete(wake)
        }
        const wake = () => {
          end()
          resume(Effect.void)
        }
        const timer = setTimeout(wake, Math.min(Duration.toMillis(duration), 2 ** 31 - 1))
        sleepers.set(wake, now() + Duration.toMillis(duration))
        return Effect.sync(end)
      })
  })
  const skip = (millis: number) =>
    Effect.suspend(() => {
      skipped += millis
      for (const [wake, due] of [...sleepers]) if (due <= now()) wake()
      return turn
    })
  return { clock, skip }
}

/** A client with a log and a clock of its own, which stands for a process. */
export const processOf = Effect.fnUntraced(function* (options: Redis.RedisOptions) {
  const { layer, lines } = recorder()
  const { clock, skip } = skippable()
  const db = yield* Redis.make({ ...patient, ...options }).pipe(
    Effect.provide(layer),
    Effect.provideService(Clock.Clock, clock)
  )
  const logged = (words: string) => lines.filter(({ text }) => text.includes(words))
  return { db, logged, skip }
})

/** A process with a near cache. `holds` waits until that serves this value of a key from memory. */
export const nearProcessOf = Effect.fnUntraced(function* (options: Redis.RedisOptions) {
  const { layer, lines } = recorder()
  const { clock, skip } = skippable()
  const near = NearCache.layer({
    capacity: 10,
    ttl: "1 hour",
    invalidations: Redis.invalidations(options),
    consistent: false
  })
  const both = Layer.provide(near, Redis.layer({ ...options, attemptTimeout: "100 millis" }))
  const context = yield* Layer.build(both).pipe(Effect.provide(layer), Effect.provideService(Clock.Clock, clock))
  const hits = Effect.flatMap(NearCache, (near) => Effect.map(near.stats, ({ hits }) => hits))
  const holds = (key: string, value: unknown) =>
    poll(
      Effect.provide(Effect.all([hits, Effect.option(GhostDB.get(key)), hits]), context),
      ([before, found, after]) => after > before && Option.getOrNull(Option.flatten(found)) === value
    )
  const logged = (words: string) => lines.filter(({ text }) => text.includes(words))
  return { holds, logged, skip }
})

/** An address whose new connections lead to whichever server is behind it then. */
export const forwarder = (behind: () => Pick<Server, "port">) => {
  const sockets = new Set<Net.Socket>()
  const server = Net.createServer((down) => {
    const up = Net.connect(behind().port, "127.0.0.1")
    for (const socket of [down, up]) {
      sockets.add(socket.on("error", () => {}).on("close", () => [down.destroy(), up.destroy()]))
    }
    down.pipe(up).pipe(down)
  })
  return listening(server, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
}

/** From now on, a master's replicas get none of its writes. */
export const cutReplicas = (master: Server) =>
  Effect.andThen(
    call(master, "acl", "SETUSER", "default", "-psync", "-sync"),
    call(master, "client", "KILL", "TYPE", "replica")
  )

/** Waits until a server has so many keys. */
export const hasKeys = (server: Server, count: number) => poll(countKeys(server), (size) => size === count)

/** Gives a user another password, and ends its connections, as clouds do when a token is no longer valid. */
export const changePassword = ({ client }: Server, user: string, password: string) =>
  Effect.promise(async () => {
    await client.acl("SETUSER", user, "on", "resetpass", `>${password}`, "~*", "&*", "+@all")
    await client.call("client", "KILL", "USER", user)
  })
