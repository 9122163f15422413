/** Columns of the kind "secret": their readers are invalidated as exactly as others, and only hashes leave the table. */
import { createHash } from "node:crypto"
import { inspect } from "node:util"
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Layer, Redacted, References, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import * as Secrets from "../../../src/tables/declare/Secrets.ts"
import { expectMisses, logOf, readersOf } from "../../outbox/readers.ts"
import {
  connect,
  inTransaction,
  isolated,
  notes,
  run,
  Server,
  serverLayer,
  startIdle,
  value,
  withSingleWrites
} from "../../outbox/support.ts"
import * as Programs from "../../redis/programs.ts"
import * as Servers from "../../redis/servers.ts"
import { patient } from "../../support/patient.ts"
import * as Postgres from "../../support/postgres.ts"
import { recording } from "../../support/recordedSpans.ts"
import { recorder } from "../../support/recorder.ts"
import * as Series from "../../support/Series.ts"
import { poll } from "../../support/until.ts"

const sessions = Outbox.table("sessions", { token: "secret", owner: "integer" })

const create = (type = "text") => run(`create table sessions (token ${type}, owner int)`)

const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

const sha256 = (text: string) => createHash("sha256").update(text).digest("hex")

const hasMerge = Effect.map(value("current_setting('server_version_num')"), (version) => Number(version) >= 150_000)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a secret column", (it) => {
    const long = "x".repeat(300)
    const usual = readersOf({
      plain: sessions.where({ token: "a" }),
      redacted: sessions.where({ token: Redacted.make("a") }),
      upper: sessions.where({ token: "A" }),
      list: sessions.where({ token: new Set([Redacted.make("é😀\\"), "", null]) }),
      long: sessions.where({ token: `${long}1` }),
      owner: sessions.where({ owner: 1 }),
      doubtful: sessions.where({ token: Redacted.make(7) as never })
    })

    it.effect("invalidates the readers of the old and the new value, and no others", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(create(), startIdle([sessions]))
        yield* expectMisses(usual, {
          "insert into sessions values ('a', 2)": "plain redacted doubtful",
          "update sessions set token = 'A'": "plain redacted upper doubtful",
          "insert into sessions values ('é😀\\', 1)": "list owner doubtful",
          "insert into sessions values ('', 2)": "list doubtful",
          "insert into sessions values (null, 2)": "list doubtful",
          [`insert into sessions values ('${long}2', 2), ('a ', 2)`]: "doubtful",
          [`insert into sessions values ('${long}1', 2)`]: "long doubtful",
          "insert into sessions select 'a', 2 from generate_series(1, 1100)": "plain redacted doubtful",
          "insert into sessions select n, 2 from generate_series(1, 1100) as n":
            "plain redacted upper list long doubtful",
          "truncate sessions": "plain redacted upper list long owner doubtful"
        })
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("finds a uuid by each spelling, and narrows by no type that has several texts for a value", () =>
      Effect.gen(function* () {
        yield* run("create domain code as varchar(40)", "create table odd (id uuid, code code, padded char(3))")
        const odd = Outbox.table("odd", { id: "secret", code: "secret", padded: "secret" })
        assert.deepStrictEqual((yield* logOf(startIdle([odd]))).match(/(?<=the column ")\w+/g), ["padded"])
        const dashless = uuid.replaceAll("-", "")
        const readers = readersOf({
          id: odd.where({ id: uuid }),
          upper: odd.where({ id: Redacted.make(`{${uuid.toUpperCase()}}`) }),
          dashless: odd.where({ id: dashless }),
          code: odd.where({ code: dashless }),
          padded: odd.where({ padded: "a" })
        })
        yield* expectMisses(readers, {
          [`insert into odd values ('${uuid}', 'b', 'b')`]: "id upper dashless padded",
          [`insert into odd values (null, '${dashless}', 'a')`]: "code padded"
        })
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("has the same hashes in a database of another encoding", () =>
      Effect.gen(function* () {
        yield* run("create database latin encoding 'LATIN1' template template0")
        const sql = yield* connect(yield* Server, "latin")
        const body = Effect.gen(function* () {
          yield* Effect.andThen(create(), startIdle([sessions]))
          const readers = readersOf({ one: sessions.where({ token: "é" }), other: sessions.where({ token: "e" }) })
          yield* expectMisses(readers, { "insert into sessions values (chr(233), 1)": "one" })
        })
        yield* Effect.provideService(withSingleWrites(body), SqlClient.SqlClient, sql)
      }).pipe(isolated())
    )

    it.effect("leaves only hashes in the records and in the transaction's setting, however it is written", () =>
      Effect.gen(function* () {
        yield* run(
          "create table sessions (token text, owner int) partition by list (owner)",
          "create table first partition of sessions for values in (1)",
          "create table rest partition of sessions default",
          Outbox.migration([sessions])
        )
        const writes = [
          "insert into sessions values ('hush', 1)",
          "insert into rest values ('hush', 2), ('hush 2', 2)",
          "update sessions set owner = 3 - owner",
          ...((yield* hasMerge)
            ? ["merge into sessions using (select) as one on true when matched then update set owner = 3 - owner"]
            : []),
          "insert into sessions select 'hush', 1 from generate_series(1, 1100)",
          "delete from sessions"
        ]
        const written = value(
          `select string_agg(data::text, '') || current_setting('ghostdb.notes_ghostdb') from ${notes} where xid = txid_current()`
        )
        for (const write of writes) {
          const text = yield* inTransaction(Effect.andThen(run(write), written))
          assert.include(text, `"sha256(token)": "${sha256("hush")}"`, write)
          assert.notInclude(text, "hush", write)
        }
      }).pipe(isolated())
    )

    it.effect.skipIf(!Programs.isInstalled)("shows no value to Redis, a log, a span or a metric", () =>
      Effect.gen(function* () {
        const redis = yield* Servers.start(yield* Servers.freePort)
        const monitor = yield* Effect.acquireRelease(
          Effect.promise(() => redis.client.monitor()),
          (monitor) => Effect.sync(() => monitor.disconnect())
        )
        const commands: Array<string> = []
        monitor.on("monitor", (_, words: ReadonlyArray<string>) => commands.push(words.join(" ")))
        const [log, traces] = [recorder(), recording()]
        const owners = GhostDB.store("owner", Schema.Number, {
          key: Schema.Redacted(Schema.String),
          ttl: "1 hour",
          readTimeout: "1 minute"
        })
        const program = Effect.gen(function* () {
          const sql = yield* SqlClient.SqlClient
          // The triggers of the kind "text" are still there, and the layer's first declaration lacks the column.
          yield* Effect.andThen(create(), run(Outbox.migration([Outbox.table("sessions", { token: "text" })])))
          yield* startIdle([Outbox.table("sessions"), sessions])
          const token = Redacted.make("hush")
          const load = Effect.andThen(
            Outbox.reads(sessions.where({ token })),
            Effect.map(sql`select from sessions where token = ${Redacted.value(token)}`, ({ length }) => length)
          )
          const read = Effect.map(owners.lookup(token, load), ({ outcome, value }) => `${outcome} ${value}`)
          const write = (token: string) => sql`insert into sessions values (${token}, 1)`
          const reads = [
            yield* read,
            yield* Effect.andThen(write("hush 2"), read),
            yield* Effect.andThen(inTransaction(write("hush")), read)
          ]
          assert.deepStrictEqual(reads, ["miss 0", "hit 0", "miss 1"])
        })
        yield* program.pipe(
          withSingleWrites,
          Effect.scoped,
          Effect.provide(Redis.layer({ ...patient, url: Servers.urlOf(redis) })),
          Effect.provide(Layer.merge(log.layer, traces.layer)),
          Effect.provideService(References.MinimumLogLevel, "All")
        )
        yield* Servers.call(redis, "echo", "the end")
        yield* poll(
          Effect.sync(() => commands.at(-1)),
          (last) => last === "echo the end"
        )
        assert.include(commands.join(), `outbox-table:sessions/sha256(token)=${sha256("hush")}`)
        assert.isNotEmpty(traces.spans)
        const all = { depth: null, maxArrayLength: null, maxStringLength: null }
        assert.notInclude(inspect([commands, log.lines, traces.spans, yield* Series.all], all), "hush")
      }).pipe(isolated())
    )

    it.effect("is not told to the cache by a reader whose layer has declared another kind, or the reverse", () =>
      Effect.gen(function* () {
        const asText = Outbox.table("sessions", { token: "text" })
        yield* create()
        const cases = [
          [asText, sessions],
          [sessions, asText]
        ] as const
        for (const [at, [ofLayer, ofReader]] of cases.entries()) {
          const readers = readersOf({ [`reader ${at}`]: ofReader.where({ token: "hush" }) })
          const writes = expectMisses(readers, { "insert into sessions values ('other', 1)": `reader ${at}` })
          yield* Effect.scoped(Effect.andThen(startIdle([ofLayer]), writes))
        }
        const cluster = yield* TestCluster
        const stored = JSON.stringify(
          yield* Effect.forEach(cluster.nodes, (name) => Effect.flatMap(cluster.node(name), (node) => node.entries))
        )
        assert.include(stored, "outbox-table:sessions")
        assert.notInclude(stored, "hush")
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("is recommended once for a column whose name says so", () =>
      Effect.gen(function* () {
        yield* create()
        const tables = [{ token: "text" } as const, { token: "text", owner: "integer" } as const]
        const log = yield* logOf(startIdle(tables.map((columns) => Outbox.table("sessions", columns))))
        assert.deepStrictEqual(log.match(/the column .* seems to hold secrets/g), [
          'the column "token" of "sessions" seems to hold secrets'
        ])
        assert.notInclude(yield* logOf(startIdle([sessions])), "secrets")
      }).pipe(isolated())
    )
  })
)

it("a name says that its column holds secrets, unless it only speaks of them", () => {
  const exposed =
    "token TOKEN API_TOKEN JWTSecret accessToken refresh_token apitoken client_secret secret_key Password password_hash token2"
  const harmless =
    "id token_id TOKEN_ID tokenType token_count secret_name password_changed_at tokenizer secretary passwordless"
  for (const kind of ["text", "uuid", "integer", "secret"] as const) {
    const found = `${exposed} ${harmless}`.split(" ").filter((column) => Secrets.isExposed(column, kind))
    assert.strictEqual(found.join(" "), kind === "text" || kind === "uuid" ? exposed : "", kind)
  }
})

it("the rows of a secret do not show it, and only its kind takes a Redacted", () => {
  const rows = sessions.where({ token: ["hush", Redacted.make("hush")] })
  const shown = [inspect(rows, { depth: null, showHidden: true }), JSON.stringify(rows), String(rows.tagsFor)]
  assert.notInclude(shown.join(), "hush")
  // @ts-expect-error
  sessions.where({ owner: Redacted.make("1") })
  // The name is a stored format.
  assert.strictEqual(sessions.name, "sessions@9ae2dc0e.b4899daa")
})
