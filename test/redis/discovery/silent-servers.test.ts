/** Servers that accept connections and say nothing. */
import * as Net from "node:net"
import { describe, expect, it, vi } from "@effect/vitest"
import { Effect, Option, type Scope } from "effect"
import { Client, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { listening } from "../../support/listening.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, idOf, masters, meet, member, sentinelOf, start, untilReply, urlOf } from "../servers.ts"
import { processOf } from "../troubles.ts"

/** It counts the connections that have sent something, and those of them that have ended. */
const silentServer = Effect.gen(function* () {
  const seen = { begun: 0, ended: 0 }
  const sockets: Array<Net.Socket> = []
  const server = Net.createServer((socket) => {
    sockets.push(socket.on("error", () => {}))
    socket.once("data", () => {
      seen.begun++
      socket.on("close", () => seen.ended++)
    })
  })
  const port = yield* listening(server, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
  return Object.assign(seen, { port })
})

/** Stops the timers by which a question gives up a late informant: its head start, and the slices of a `countdown`. */
const withoutWaiting = Effect.acquireRelease(
  Effect.sync(() => {
    const real = globalThis.setTimeout
    const isWait = (millis = 0) => millis === 250 || (millis >= 20 && new Error().stack?.includes("wait"))
    const stalling = (f: () => void, millis?: number) => real(f, isWait(millis) ? 3_600_000 : millis)
    return vi.spyOn(globalThis, "setTimeout").mockImplementation(stalling as typeof setTimeout)
  }),
  (spy) => Effect.sync(() => spy.mockRestore())
)

const starts = (options: Redis.RedisOptions) =>
  Effect.scoped(
    Effect.gen(function* () {
      yield* withoutWaiting
      const { db } = yield* processOf(options)
      expect(yield* db.get("k")).toEqual(Option.none())
    })
  )

describe.skipIf(!isInstalled)("the first command does not wait", () => {
  it.live("for a silent replica, master of another shard, or seed", () =>
    Effect.gen(function* () {
      const [{ servers }, replica] = yield* Effect.all([masters([16_382, 16_383]), member(60_000, [])])
      const [master, other] = [servers[0]!, servers[1]!]
      yield* meet(replica, servers)
      yield* call(master, "config", "SET", "repl-ping-replica-period", 1)
      yield* call(replica, "cluster", "REPLICATE", yield* idOf(master))
      yield* untilReply(master, ["cluster", "SLOTS"], new RegExp(yield* idOf(replica)))
      replica.child.kill("SIGSTOP")
      for (let round = 0; round < 5; round++) yield* starts({ url: [replica, master, other].map(urlOf), cluster: true })
      other.child.kill("SIGSTOP")
      yield* starts({ url: urlOf(master), cluster: true })
    })
  )

  it.live("for a silent Sentinel", () =>
    Effect.gen(function* () {
      const sentinel = yield* sentinelOf((yield* start(yield* freePort)).port)
      yield* starts({ url: [yield* silentServer, yield* silentServer, sentinel].map(urlOf), sentinel: "main" })
    })
  )
})

describe("a TLS handshake without an answer", { concurrent: true }, () => {
  const hasty = { attemptTimeout: "200 millis", deadline: "1 day" } as const
  const kinds = {
    "a server": (url: string) => Redis.make({ url, ...hasty }),
    "a Cluster": (url: string) => Redis.make({ url, cluster: true, ...hasty }),
    "a Sentinel": (url: string) => Redis.make({ url, sentinel: "main", sentinelTls: true, ...hasty }),
    tracking: (url: string) => Redis.invalidations({ url, ...hasty }),
    "a node": (url: string) =>
      Client.make({ nodes: [new URL(url).host], protocol: "https", ...hasty }).pipe(
        Effect.flatMap((db) => Effect.forkScoped(db.get("k"))),
        Effect.provide(SocketTransport.layer)
      )
  }
  for (const [kind, connect] of Object.entries(kinds)) {
    it.live(`is given up after attemptTimeout, and leaves no socket: ${kind}`, () =>
      Effect.gen(function* () {
        const server = yield* silentServer
        const used: Effect.Effect<unknown, unknown, Scope.Scope> = connect(`rediss://127.0.0.1:${server.port}`)
        yield* Effect.scoped(
          Effect.andThen(
            used,
            poll(Effect.void, () => server.ended > 0)
          )
        )
        yield* poll(Effect.void, () => server.ended === server.begun)
      })
    )
  }

  it.live("ends with the client", () =>
    Effect.gen(function* () {
      const server = yield* silentServer
      const client = processOf({ url: `rediss://127.0.0.1:${server.port}` })
      yield* Effect.scoped(
        Effect.andThen(
          client,
          poll(Effect.void, () => server.begun > 0)
        )
      )
      yield* poll(Effect.void, () => server.ended === 1)
    })
  )
})
