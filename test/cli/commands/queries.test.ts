/** What the command tells of the entries that the processes of `PgCache` share. */
import { afterAll, assert, beforeAll, describe, expect } from "@effect/vitest"
import { Context, Effect, Layer, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import { clientOf } from "../../support/clients.ts"
import { patient } from "../../support/patient.ts"
import { cliFor, cluster, live } from "../scene.ts"
import { database, userOf } from "../sharedQueries.ts"

let db: Awaited<ReturnType<typeof database>>

beforeAll(async () => {
  db = await database()
})

afterAll(() => db.close())

const onNodes = Effect.map(cluster(), (scene) => ({ ...scene, client: clientOf(scene.servers, patient) }))

const onRedis = Effect.map(shared("server"), ([port]) => {
  const [url, prefix] = [`redis://127.0.0.1:${port}`, `${crypto.randomUUID()}:`]
  return { ...cliFor(url, { GHOSTDB_PREFIX: prefix }), client: Redis.layer({ ...patient, url, prefix }) }
})

const places = [
  ["nodes", onNodes, false],
  ["Redis", onRedis, !isInstalled]
] as const

for (const [name, start, isSkipped] of places) {
  describe.skipIf(isSkipped)(`on ${name}`, () => {
    live("get --explain shows a query's value, rows and time left, and does not call it valid", () =>
      Effect.gen(function* () {
        const { client, ghostdb, json } = yield* start
        yield* db.share(client, userOf(7))
        const { code, stdout } = yield* ghostdb(["get", "user:7", "--explain"])
        assert.strictEqual(code, 0)
        assert.match(stdout, /^query +shared by PgCache, in the version "2"$/m)
        assert.match(stdout, /^value +\{"id":7,"name":"Ada\\u202e"\}$/m)
        assert.match(stdout, /^state +unconfirmed: /m)
        assert.match(stdout, /^time left +(5\dm|1h)/m)
        assert.match(stdout, /^rows +"users\/id=7", "teams"$/m)
        assert.notInclude(stdout, "missing")
        expect((yield* json(["get", "user:7", "--explain"])).document).toMatchObject({
          found: true,
          entries: [{ kind: "query", state: "unconfirmed", version: "2", value: { id: 7 } }]
        })
      })
    )

    live("get prints the entry as it is stored, and only in its namespace", () =>
      Effect.gen(function* () {
        const { client, ghostdb } = yield* start
        yield* db.share(client, GhostDB.withNamespace("acme")(userOf(7)))
        const { stderr, stdout } = yield* ghostdb(["get", "user:7", "--namespace", "acme"])
        expect(JSON.parse(stdout)).toMatchObject({ value: { id: 7 }, version: "2" })
        assert.match(stderr, /an entry of PgCache as it is stored; --explain/)
        for (const more of [[], ["--explain"], ["--namespace", "other"]])
          assert.strictEqual((yield* ghostdb(["get", "user:7", ...more])).code, 1)
      })
    )
  })
}

live("a store's entry of the same key comes first, and hides the query's only without --explain", () =>
  Effect.gen(function* () {
    const { client, ghostdb } = yield* onNodes
    const store = GhostDB.store("user", Schema.String, { ttl: "1 hour" })
    yield* db.share(client, Effect.andThen(userOf(7), store.put("7", "of the store")))
    assert.match((yield* ghostdb(["get", "user:7", "--explain"])).stdout, /"of the store".*shared by PgCache/s)
    assert.match((yield* ghostdb(["get", "user:7"])).stdout, /of the store/)
  })
)

live("an entry that a server keeps beyond its TTL has ended, and other JSON under its key is no entry", () =>
  Effect.gen(function* () {
    const { client, ghostdb } = yield* onNodes
    const key = ReservedKeys.ofQuery("user:7")
    yield* db.share(client, userOf(7))
    // The functions of the module would escape a reserved key, and the service does not.
    const servers = Context.get(yield* Layer.build(client), GhostDB)
    const entry = Option.getOrThrow(yield* servers.get(key)) as object
    const explainedWith = (change: Record<string, number | null>) =>
      Effect.andThen(
        servers.put(key, { ...entry, ...change }),
        Effect.map(ghostdb(["get", "user:7", "--explain"]), ({ stdout }) => stdout)
      )
    assert.match(yield* explainedWith({ expiresAt: 1 }), /^state +ended.*\ntime left +none: its TTL ended/m)
    assert.match(yield* explainedWith({ expiresAt: null }), /^time left +forever$/m)
    assert.match(yield* explainedWith({ tags: 1 }), /^state +missing/m)
  })
)
