/**
 * What a release has left in the cache and in the database for a declared table: marks, claims, the ids of its cache and
 * its ring, and entries that name their database. A layer that does not know them invalidates the table or is a guest,
 * so with another format each deploy would empty the cache.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { CacheNode, Client, GhostDB, GhostDBMemory } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import { isolated, isStarted, notes, ofUsers, run, Server, value } from "../outbox/support.ts"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { migration, schemas, startLayers, tables } from "./declaredTables.ts"
import { type Entry, fixture, limits, patient, putOn } from "./places.ts"
import { factsSql, filledIn, wordsOf } from "./words.ts"

const { orgs } = tables
const claims = "ghostdb.ghostdb_outbox_claims"

/** A server that has recovered from a crash, as that of the recordings had. */
const recovered = Layer.effect(
  Server,
  Effect.gen(function* () {
    const folder = yield* Postgres.copied
    yield* Effect.scoped(Postgres.serve(folder, {}, "SIGQUIT"))
    return yield* Postgres.serve(folder, {})
  })
)

/** Two nodes with fixed names, since a ring's id and a claim's address are hashes of those. */
const twoNodes = Effect.map(Effect.all({ a: CacheNode.make(), b: CacheNode.make() }), (nodes) => ({
  words: {},
  write: (entry: Entry) => Effect.forEach([nodes.a, nodes.b], (node) => putOn(node, entry)),
  client: Layer.provide(
    Client.layer({ nodes: ["a", "b"], ...limits }),
    FakeTransport.layer((name, command, body) => nodes[name === "a" ? "a" : "b"].handle(command, body))
  )
}))

const restartedRedis = Effect.gen(function* () {
  const first = yield* Servers.start(yield* Servers.freePort)
  yield* Effect.all([Effect.promise(() => first.client.set("a", "b")), Servers.save(first), Servers.kill(first)])
  const { client } = yield* Servers.restart(first)
  const [, run = ""] = /^run_id:(\w+)/m.exec(yield* Effect.promise(() => client.info())) ?? []
  return {
    words: { run },
    write: ({ key, value }: Entry) => Effect.promise(() => client.set(key, value)),
    client: Redis.layer({ url: Servers.urlOf(first), ...limits })
  }
})

/** Restores a release's recording, with another text in place of the word `spoiled`, and starts a process on it. */
const open = (release: string, options: Outbox.LayerOptions, spoiled?: string) =>
  Effect.gen(function* () {
    // The notes of the migration are deleted, so that only marks can invalidate the table.
    yield* run(...schemas.plain, migration, `delete from ${notes}`)
    const cache = release.startsWith("0.9.") ? yield* restartedRedis : yield* twoNodes
    const words = { ...wordsOf(yield* value(factsSql)), ...cache.words, ...(spoiled && { [spoiled]: "other" }) }
    const stored: { claims?: Array<object>; entries: Array<Entry> } = filledIn(fixture(`${release}/marks.json`), words)
    for (const entry of stored.entries) yield* cache.write(entry)
    const rows = JSON.stringify(stored.claims ?? [])
    yield* run(`insert into ${claims} select * from json_populate_recordset(null::${claims}, '${rows}')`)
    const inProcess = yield* startLayers(cache.client, [orgs], options)
    yield* inProcess(Effect.andThen(Outbox.awaitApplied, isStarted))
    return inProcess
  })

const found = Effect.map(GhostDB.store("org", Schema.String, { ...patient, version: 1 }).get("1"), Option.getOrNull)

const recordings = [
  ["marks", "0.6.0-f53ebfb", {}, ["history", "triggers"]],
  ["marks of trustRestarts", "0.7.0-78c141e", { trustRestarts: true }, ["lineage", "recovery"]],
  ["marks of restarts", "0.9.0-793bfd2", {}, ["run"]],
  ["claims, rings and databases", "0.10.0-e14565d", {}, ["columns", "database"]],
  ["databases with trustRestarts", "0.12.0-1e84336", { trustRestarts: true }, ["system"]]
] as const

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(recovered, { excludeTestServices: true })((it) => {
    for (const [name, release, options, words] of recordings) {
      describe.skipIf(name === "marks of restarts" && !isInstalled)(`the ${name}`, () => {
        it.effect("keep the release's entry until its table is written", () =>
          Effect.gen(function* () {
            const inProcess = yield* open(release, options)
            assert.strictEqual(yield* inProcess(found), "stored")
            yield* Effect.andThen(run("insert into orgs values (1)"), inProcess(Outbox.awaitApplied))
            assert.isNull(yield* inProcess(found))
          }).pipe(isolated())
        )

        it.effect.each(words)("end it if they have another %s", (word) =>
          Effect.gen(function* () {
            assert.isNull(yield* (yield* open(release, options, word))(found))
          }).pipe(isolated())
        )
      })
    }

    it.effect("a claim's holder is recognised, and the entries of its queries are hits", () =>
      Effect.gen(function* () {
        const inProcess = yield* open("0.10.0-e14565d", {})
        const [{ cache }] = JSON.parse(fixture("0.10.0-e14565d/marks.json")).claims[0].state.holders
        assert.strictEqual(
          yield* value(`select jsonb_path_query_array(state, '$.holders[*].cache') from ${claims}`),
          `["${cache}"]`
        )
        const options = { ...patient, version: 1, schema: Schema.String, reads: () => [orgs.all] as const }
        const load = () => Effect.succeed("loaded")
        const results = Effect.all([
          Outbox.query("none", load, { ...options, args: Schema.Tuple([]) })(),
          Outbox.query("number", load, { ...options, args: Schema.Number })(1),
          Outbox.query("text", load, { ...options, args: Schema.String })("a:b"),
          Outbox.query("struct", load, { ...options, args: Schema.Struct({ org: Schema.Number }) })({ org: 1 }),
          Outbox.query("list", load, { ...options, args: Schema.Array(Schema.Number) })([1, 2]),
          Outbox.query("single", load, { ...options, args: Schema.Tuple([Schema.Number]) })(1),
          Outbox.query("pair", load, { ...options, args: Schema.Tuple([Schema.Number, Schema.String]) })(1, "a")
        ])
        assert.deepStrictEqual<unknown>(yield* inProcess(results), Array(7).fill("stored"))
      }).pipe(isolated())
    )

    it.effect.each([
      ["ends the values that were loaded before its fault epoch", {}, ["after", "written"]],
      ["of another state of the database ends all loaded values", { rule: "other" }, ["written"]]
    ] as const)("a rule's mark %s", ([, spoiled, expected]) =>
      Effect.gen(function* () {
        yield* run(...schemas.plain, Outbox.migration([ofUsers()]))
        const [cache, words] = [yield* twoNodes, { ...wordsOf(yield* value(factsSql)), ...spoiled }]
        const stored: { entries: Array<Entry> } = filledIn(fixture("0.13.0-a6505fa/marks.json"), words)
        yield* Effect.forEach(stored.entries, cache.write)
        const inProcess = yield* startLayers(cache.client, [ofUsers()])
        const store = GhostDB.store("row", Schema.String, { ...patient, version: 1 })
        const kept = inProcess(
          Effect.filter(["before", "after", "written"], (key) => Effect.map(store.get(key), Option.isSome))
        )
        // A layer doubts all loaded values until it has compared its marks, which a slow start leaves for later.
        assert.deepStrictEqual<unknown>(yield* poll(kept, ({ length }) => length >= expected.length), expected)
      }).pipe(isolated())
    )

    it.effect("a GhostDBMemory names itself in its claim as in 0.11.0", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(run(...schemas.plain, migration), startLayers(GhostDBMemory(), [orgs]))
        const holder = JSON.parse(yield* value(`select state #> '{holders,0}' from ${claims}`))
        const held = JSON.parse(yield* value("select held from ghostdb.ghostdb_outbox_layers"))
        assert.deepStrictEqual([holder.cache, held], ["in-process", { "orgs@11c34343": holder.memory }])
      }).pipe(isolated())
    )
  })
)
