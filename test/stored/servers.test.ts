/** What 0.13.0 has left on its servers about themselves: the ledger of faults, gossip's record, and a prefix's marker. */
import { assert, it } from "@effect/vitest"
import { Effect, Option, Record, Schema } from "effect"
import { TestClock } from "effect/testing"
import { CacheNode, Client, GhostDB } from "effect-ghostdb"
import { isInstalled } from "../redis/programs.ts"
import { inProcess } from "../support/clusters.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import { type Entry, fixture, limits, patient, putOn, redis, since } from "./places.ts"

type Name = "a" | "b"

interface Recordings {
  readonly at: number
  readonly nodes: Readonly<Record<string, Record<Name, Array<Entry>>>>
  readonly redis: Readonly<Record<"restart" | "prefixes", Array<Entry>>>
}

const text = fixture("0.13.0-a6505fa/servers.json")
const recorded: Recordings = JSON.parse(text)

/** The recordings, with a word that no release knows in place of this one. */
const without = (word: string): Recordings => JSON.parse(text.replaceAll(word, "unknown"))

/** All values of the recorded store. Each says how it has come there: "old" was loaded before the fault, and "new" after it. */
const values = Effect.map(
  GhostDB.store("row", Schema.String, { ...patient, version: 1 }).getSomes([..."0123456789"]),
  (found) => [...found.values()].sort()
)

/** The nodes have fixed names, since ledgers and notes hold those. */
const onNodes = (entries: Record<Name, Array<Entry>>) =>
  Effect.gen(function* () {
    yield* TestClock.setTime(recorded.at - 60_000)
    const nodes = yield* Effect.all({ a: CacheNode.make(), b: CacheNode.make() })
    yield* TestClock.setTime(recorded.at + 60_000)
    for (const [name, node] of Record.toEntries(nodes)) for (const entry of entries[name]) yield* putOn(node, entry)
    return yield* values.pipe(
      Effect.provide(Client.layer({ nodes: ["a", "b"], replicas: 100, ...limits })),
      Effect.provide(
        FakeTransport.layer((name, command, body) => nodes[name === "a" ? "a" : "b"].handle(command, body))
      )
    )
  }).pipe(Effect.scoped)

const onRedis = <A, E>(entries: ReadonlyArray<Entry>, read: Effect.Effect<A, E, GhostDB>) =>
  Effect.gen(function* () {
    const { join, write } = yield* since(recorded.at, redis)
    yield* Effect.forEach(entries, write)
    return yield* inProcess(yield* join)(read)
  }).pipe(Effect.scoped)

it.effect.each([
  ["writes by another ring", "holder", ["unmoved", "written"]],
  ["the return to the first ring", "eras", ["new", "unmoved", "written"]],
  ["a node's absence", "composed", ["new", "written"]]
] as const)("after %s, the old value is a miss, by the member %s", ([name, member, expected]) =>
  Effect.gen(function* () {
    assert.deepStrictEqual<unknown>(yield* onNodes(recorded.nodes[name]!), expected)
    assert.include(yield* onNodes(without(member).nodes[name]!), "old")
  })
)

it.effect.skipIf(!isInstalled)("after a restart of Redis, the old value is a miss", () =>
  Effect.gen(function* () {
    assert.deepStrictEqual(yield* onRedis(recorded.redis.restart, values), ["new", "written"])
    assert.include(yield* onRedis(without("eras").redis.restart, values), "old")
  })
)

it.effect.skipIf(!isInstalled)("a flush leaves the entries of a longer prefix that has a marker", () =>
  Effect.gen(function* () {
    const flushed = Effect.andThen(GhostDB.flush, Effect.all([GhostDB.get("session"), GhostDB.get("staging:session")]))
    assert.deepStrictEqual(yield* onRedis(recorded.redis.prefixes, flushed), [Option.none(), Option.some("written")])
    assert.deepStrictEqual(yield* onRedis(without("in use").redis.prefixes, flushed), [Option.none(), Option.none()])
  })
)
