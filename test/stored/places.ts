/** The fixtures, and the servers into which a test puts their entries as they are. */
import { readFileSync } from "node:fs"
import { setTimeout } from "node:timers/promises"
import { Effect, Layer, type Scope } from "effect"
import { TestClock } from "effect/testing"
import { type CacheNode, Client, type GhostDBService, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as Ledger from "../../src/core/model/Ledger.ts"
import { freePort, keysOf, start } from "../redis/servers.ts"
import { inProcess } from "../support/clusters.ts"
import { host } from "../support/host.ts"
import type { Kind } from "./kinds.ts"

/** The text of a fixture, by its path in `fixtures`. */
export const fixture = (path: string): string => readFileSync(new URL(`./fixtures/${path}`, import.meta.url), "utf8")

/** A busy machine must not look like a silent server. */
export const patient = { ttl: "1 hour", readTimeout: "1 minute" } as const

/** An entry as it is stored. */
export interface Entry {
  readonly key: string
  readonly value: string
  /** True for the claim of a key on Redis whose value is being loaded. A claim is a list with one element. */
  readonly isClaim?: true
}

/** Servers that processes share. */
export interface Place {
  /** The service of a new process. */
  readonly join: Effect.Effect<GhostDBService, never, Scope.Scope>
  readonly write: (entry: Entry) => Effect.Effect<unknown>
  readonly entries: Effect.Effect<ReadonlyArray<Entry>>
}

/** Lets the test's clock go on as that of the servers does: a command may pause before it is sent again. */
const timePasses = Effect.promise(() => setTimeout(10)).pipe(
  Effect.andThen(TestClock.adjust("10 millis")),
  Effect.forever,
  Effect.forkScoped
)

export const limits = { attemptTimeout: "1 minute", deadline: "2 minutes" } as const

/** Replaces what a node has under an entry's key. */
export const putOn = (node: Pick<Effect.Success<ReturnType<typeof CacheNode.make>>, "handle">, { key, value }: Entry) =>
  Effect.forEach(["delete", "put"] as const, (command) =>
    node.handle(command, `{"Gobj":{"Key":${JSON.stringify(key)},"Value":${value},"TTL":-1}}`)
  )

export const nodes: Effect.Effect<Place, never, Scope.Scope> = Effect.gen(function* () {
  yield* timePasses
  const servers = yield* Effect.orDie(NodeServer.cluster({ host, nodes: 2 }))
  const transport = yield* Layer.build(SocketTransport.layer)
  return {
    join: Client.make({ nodes: servers.map(({ address }) => address), ...limits }).pipe(
      Effect.provide(transport),
      Effect.orDie
    ),
    // To each node, whichever has the key. Kinds may share a tag version, and a node would keep the later one.
    write: (entry) => Effect.forEach(servers, ({ node }) => putOn(node, entry)),
    entries: Effect.map(
      Effect.forEach(servers, ({ node }) => node.entries),
      (entries) => entries.flat().map(({ key, value }) => ({ key, value }))
    )
  }
})

export const redis: Effect.Effect<Place, never, Scope.Scope> = Effect.gen(function* () {
  yield* timePasses
  const { client, port } = yield* Effect.flatMap(freePort, start)
  const entryOf = async (key: string): Promise<Entry> =>
    (await client.type(key)) === "list"
      ? { key, value: (await client.lindex(key, 0)) ?? "", isClaim: true }
      : { key, value: (await client.get(key)) ?? "" }
  return {
    join: Redis.make({ url: `redis://127.0.0.1:${port}`, ...limits }),
    write: ({ isClaim, key, value }) =>
      Effect.promise<unknown>(() => (isClaim ? client.rpush(key, value) : client.set(key, value))),
    entries: Effect.flatMap(keysOf({ client }), (keys) => Effect.promise(() => Promise.all(keys.sort().map(entryOf))))
  }
})

/** Starts servers before the time `at` of a fixture, and moves the clock to a minute after it. */
export const since = (at: number, start: typeof nodes) =>
  TestClock.setTime(at - 60_000).pipe(
    Effect.andThen(start),
    Effect.tap(() => TestClock.setTime(at + 60_000))
  )

/**
 * The entries that empty servers have after a write at the time `at`, and the step that ends it a second later. The
 * ledger of faults is left out: it names these servers, so on others it would rightly say that the keys have moved.
 */
export const storedBy = (start: typeof nodes, at: number, { end, write }: Kind) =>
  Effect.gen(function* () {
    const { entries, join } = yield* Effect.andThen(TestClock.setTime(at), start)
    const steps = Effect.all([write(), TestClock.adjust("1 second"), end?.() ?? Effect.void])
    const stored = yield* Effect.andThen(inProcess(yield* join)(steps), entries)
    return stored.filter(({ key }) => key !== Ledger.key)
  }).pipe(Effect.scoped, Effect.provide(TestClock.layer()))
