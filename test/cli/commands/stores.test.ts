/** What the command tells of stores and their entries, on every kind of server. */

import { readFileSync } from "node:fs"
import { assert, describe, it } from "@effect/vitest"
import { Clock, Effect, Layer, Schema } from "effect"
import { Gateway, GhostDB, type NodeServer, Stats } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import * as Ledger from "../../../src/core/model/Ledger.ts"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import { clientOf } from "../../support/clients.ts"
import * as TestClock from "../../support/TestClock.ts"
import { noCounts } from "../noCounts.ts"
import { cliFor, cluster, expectEnd, live } from "../scene.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const onNodes = (options: NodeServer.NodeServerClusterOptions) =>
  Effect.map(cluster(options), (scene) => ({ ...scene, client: clientOf(scene.servers, patient) }))

const onRedis = Effect.fnUntraced(function* (kind: "server" | "cluster") {
  const url = `redis://127.0.0.1:${(yield* shared(kind))[0]}`
  const client = Redis.layer({ ...patient, url, cluster: kind === "cluster", prefix: `${crypto.randomUUID()}:` })
  const { address } = yield* Effect.provide(Gateway.make(), yield* Layer.build(client))
  return { ...cliFor(address), client }
})

const kinds = [
  ...(["v1", "v2", "raft"] as const).flatMap((dialect) => [
    [`${dialect} nodes`, onNodes({ dialect })] as const,
    [`published ${dialect} servers`, onNodes({ dialect, emulateQuirks: true })] as const
  ]),
  ...(["server", "cluster"] as const).map((kind) => [`a Redis ${kind}`, onRedis(kind), !isInstalled] as const)
]

const exact = { expiry: "exact", ttl: "1h" } as const
const users = GhostDB.forSchema(Schema.Number, { ...exact, prefix: "user:", clearable: true, tags: ["a", "b"] })

const explainer =
  ({ ghostdb }: ReturnType<typeof cliFor>) =>
  (words: string, ...patterns: ReadonlyArray<RegExp>) =>
    Effect.map(ghostdb(["get", "--explain", ...words.split(" ")]), ({ stderr, stdout }) => {
      assert.strictEqual(stderr, "")
      for (const pattern of patterns) assert.match(stdout, pattern, stdout)
      return stdout
    })

for (const [name, start, isSkipped] of kinds) {
  describe.skipIf(isSkipped)(`on ${name}`, () => {
    live("get and delete reach a tenant's entry by --namespace", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const says = explainer(scene)
        yield* Effect.gen(function* () {
          yield* users.put("1", 7)
          yield* says("user:1", /^state +missing/m)
          yield* says("user:1 --namespace acme", /^state +fresh/m, /^tags +"a", "b"$/m)
          yield* users.clear
          yield* says("user:1 --namespace acme", /^ended by +the store "user:", cleared/m)
          assert.match((yield* scene.ghostdb(["delete", "user:1", "--namespace", ""])).stderr, /--namespace/)
          assert.match((yield* scene.ghostdb(["delete", "user:1", "--namespace", "acme"])).stdout, /REMOVED/)
        }).pipe(GhostDB.withNamespace("acme"), Effect.provide(scene.client))
      })
    )

    live("get --explain tells the time left, and what has ended an entry", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const says = explainer(scene)
        yield* Effect.gen(function* () {
          yield* GhostDB.put("plain", 1, "1h")
          yield* says("plain", name.startsWith("published") ? /^time left +unknown/m : /^time left +(5\dm|1h)/m)
          yield* GhostDB.put("plain", 1)
          const text = yield* says("plain", name.startsWith("published") ? /left +unknown/ : /left +forever/)
          assert.strictEqual(/^server +redis:\/\/127/m.test(text), name.includes("Redis"))
          yield* users.put("1", 7)
          yield* says("user:1", /^value +7\nstate +fresh\nage +\d.*\ntime left +(5\dm|1h).*\ntags +"a", "b"$/m)
          yield* GhostDB.expireTags(["b"], { keepStale: true })
          yield* says("user:1", /^state +stale.*\nstale by +the tag "b", expired .* ago\nage/m)
          yield* GhostDB.expireTags(["b"])
          yield* says("user:1", /^state +ended.*\nended by +the tag "b", expired .* ago\nage/m)
          for (const _ of ["without a stamp of the store", "with one"]) {
            yield* users.put("1", 7)
            yield* says("user:1", /^state +fresh/m)
            yield* users.clear
            yield* says("user:1", /^state +ended.*\nended by +the store "user:", cleared/m)
          }
        }).pipe(Effect.provide(scene.client))
      })
    )

    live("stores sums what processes report", () =>
      Effect.gen(function* () {
        const { client, ghostdb } = yield* start
        const lookups = Effect.replicateEffect(users.getOrElse("1", Effect.succeed(1)), 3)
        const summary = Effect.map(ghostdb(["stores", "--json"]), ({ stdout }) => JSON.parse(stdout).stores[0])
        for (const _ of [1, 2]) {
          yield* Effect.provide(
            lookups,
            yield* Layer.build(Layer.provideMerge(Stats.layer({ interval: "30ms" }), client))
          )
        }
        const sums = yield* Effect.repeat(summary, { until: (sums) => sums?.hits === 5 })
        assert.include(sums, { store: "user", misses: 1, loads: 1, processes: 2 })
      })
    )
  })
}

live("stores shows what audits have found, beside the report of a process without audits", () =>
  Effect.gen(function* () {
    const { client, ghostdb } = yield* onNodes({})
    const numbers = { ...noCounts, hits: 10 }
    const earlier = { process: "earlier", until: Number.MAX_SAFE_INTEGER, stores: [{ store: "user", ...numbers }] }
    const reads = Effect.forEach([1, 1, 2], (row) => users.getOrElse("1", Effect.succeed(row)))
    const context = yield* Layer.build(client)
    yield* Effect.gen(function* () {
      yield* backendOf(yield* GhostDB).put([
        { key: ReservedKeys.report("earlier"), value: earlier, ttl: 3600 },
        { key: ReservedKeys.report(""), value: ["earlier"], ttl: 3600 }
      ])
      yield* Effect.exit(GhostDB.auditAll(reads))
      yield* Layer.build(Stats.layer({ interval: "1s" }))
    }).pipe(Effect.provide(context))
    const table = yield* Effect.repeat(ghostdb(["stores"]), { until: ({ stdout }) => stdout.includes("missing") })
    assert.match(table.stdout, /AUDITED +OUTDATED +CONCLUSION\nuser .* 12 .* 2 +1 +An invalidation is missing/)
    const { stdout } = yield* ghostdb(["stores", "--prometheus"])
    assert.match(stdout, /_audited_total\{store="user",process="earlier"\} 0\n.*\} 2$/m)
    assert.match(stdout, /_outdated_total\{store="user",process="earlier"\} 0\n.*\} 1$/m)
  })
)

live("get finds entries by the keys that the guide spells", () =>
  Effect.gen(function* () {
    const { ghostdb, servers } = yield* cluster({ nodes: 1 })
    const options = { ttl: "1 hour", readTimeout: "1 minute" } as const
    const key = Schema.Struct({ user: Schema.Number, path: Schema.String })
    const args = Schema.Tuple([Schema.String, Schema.Number])
    yield* Effect.all([
      GhostDB.store("user", Schema.Number, { ...options, key: Schema.Number }).put(7, 1),
      GhostDB.store("page", Schema.Number, { ...options, key }).put({ user: 7, path: "/" }, 1),
      GhostDB.memoize("rate", () => Effect.succeed(1), { ...options, args, schema: Schema.Number })("EUR", 2)
    ]).pipe(Effect.provide(clientOf(servers, { attemptTimeout: "1 minute", deadline: "1 minute" })))
    const page = readFileSync(new URL("../../../examples/guide/keys-and-values.md", import.meta.url), "utf8")
    const keys = Array.from(page.matchAll(/\| `(\w+:\S+)` +\|$/gm), ([, key = ""]) => key)
    assert.lengthOf(keys, 3)
    for (const key of keys) assert.match((yield* ghostdb(["get", key, "--explain"])).stdout, /^value +1$/m)
  })
)

describe("get --explain", () => {
  it.effect("knows stale values, failures, absences, versions and missing keys, and writes nothing", () =>
    Effect.gen(function* () {
      yield* TestClock.setTime(1e12)
      const scene = yield* onNodes({ nodes: 1 })
      const says = explainer(scene)
      const failure = { schema: Schema.String, ttl: "1m" } as const
      const store = GhostDB.forSchema(Schema.Number, {
        ...exact,
        prefix: "",
        ttl: "1m",
        staleFor: "1h",
        failure,
        absenceTtl: "1m",
        tags: ["\u001b"]
      })
      yield* Effect.gen(function* () {
        yield* store.put("value", 1)
        yield* Effect.flip(store.getOrElse("failure", Effect.fail("no")))
        yield* store.getOrElseMany(["absent"], () => Effect.succeed([]))
        for (const version of [1, 2]) {
          yield* GhostDB.forSchema(Schema.Number, { ...exact, prefix: "", version }).getOrElse(
            "two",
            Effect.succeed(version)
          )
        }
      }).pipe(Effect.provide(scene.client))
      const writes = Effect.map(
        scene.servers[0]!.node.commandCounts,
        (counts) => counts.put + counts.add + counts.delete
      )
      const before = yield* writes
      yield* says("failure", /^failure +"no"\nstate +fresh/m, /^tags +"\\u001b"/m)
      yield* says("absent", /^absence .*\nstate +fresh\nage +0s\ntime left +1m 0s/m)
      assert.notInclude(yield* says("two", /^version +1\nvalue +1$/m, /^version +2\nvalue +2$/m), "failure")
      yield* TestClock.adjust("70 seconds")
      yield* says("failure", /^state +ended/m, /its TTL ended 10s ago/)
      const place = { node: scene.addresses[0], replicated: false, standsInFor: null, server: null }
      const entry = { version: null, kind: "value", state: "stale", tags: ["\u001b"], endedBy: [], value: 1 }
      assert.deepStrictEqual(yield* scene.json(["get", "value", "--explain"]), {
        code: 0,
        document: {
          key: "value",
          found: true,
          ...place,
          entries: [{ ...entry, ageMillis: 70_000, leftMillis: -10_000 }]
        }
      })
      assert.deepStrictEqual(yield* scene.json(["get", "no", "--explain"]), {
        code: 1,
        document: { key: "no", found: false, ...place, entries: [] }
      })
      assert.strictEqual(yield* writes, before)
    })
  )

  live("names the node that has the key, and its stand-in", () =>
    Effect.gen(function* () {
      const scene = yield* onNodes({})
      yield* scene.ghostdb(["put", "k", "1"])
      const [owner] = yield* Effect.filter(scene.servers, ({ node }) => Effect.map(node.size, (size) => size > 0))
      yield* explainer(scene)("k", new RegExp(`^node +${owner!.address}$`, "m"))
      yield* owner!.stop
      yield* explainer(scene)("k", new RegExp(`, in place of ${owner!.address}, `), /^state +missing/m)
    })
  )

  live("tells stores apart of which one's prefix begins with the other's, and reads entries of release 0.1.0", () =>
    Effect.gen(function* () {
      const scene = yield* onNodes({})
      const says = explainer(scene)
      yield* Effect.gen(function* () {
        yield* GhostDB.forSchema(Schema.Number, { ...exact, prefix: "user:in:", clearable: true }).put("1", 1)
        yield* GhostDB.forSchema(Schema.Number, { ...exact, prefix: "user:kept:", tags: ["c"] }).put("1", 1)
        yield* GhostDB.put("user:old", { value: 1, expiresAt: null, loadedAt: yield* Clock.currentTimeMillis })
        yield* users.clear
      }).pipe(Effect.provide(scene.client))
      yield* says("user:kept:1", /^state +fresh/m)
      yield* says("user:old", /^ended by +the store "user:"/m)
      yield* says("user:in:1", /^state +fresh/m)
      yield* says("user:old", /give --clearable/)
      yield* says("user:in:1 --clearable user:in:", /^state +fresh/m)
      const refuses = (line: string, message: string) =>
        Effect.map(scene.ghostdb(line.split(" ")), expectEnd(2, "", `ghostdb: ${message}\n`))
      yield* refuses("get k --clearable k", "--clearable goes with --explain")
      yield* refuses("get k --explain --prefix k", "--prefix is for Redis, and needs --store URL")
    })
  )
})

live("get --explain shows what a fault has distrusted, and which inner key has ended an entry", () =>
  Effect.gen(function* () {
    const scene = yield* onNodes({ nodes: 1 })
    const says = explainer(scene)
    const pages = GhostDB.store("page", Schema.Number, { ttl: "1h" })
    yield* Effect.provide(
      Effect.gen(function* () {
        for (const key of ["1", "2"]) yield* pages.getOrElse(key, users.getOrElse(key, Effect.succeed(7)))
        yield* Effect.all([pages.put("put", 1), users.delete("1")])
        yield* says("page:1", /^state +ended/m, /^ended by +the inner key "user:1"/m)
        yield* says("page:2", /^state +fresh/m)
        const copy = Ledger.toJson({ holder: "", ledger: Ledger.advance(Ledger.empty, [Ledger.everything], 1000) })
        yield* backendOf(yield* GhostDB).put([{ key: Ledger.key, value: copy, ttl: -1 }])
        yield* says("page:2", /^state +distrusted/m)
        yield* says("page:put", /^state +fresh/m)
      }),
      scene.client
    )
  })
)
