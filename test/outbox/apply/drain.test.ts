/** The outbox under trouble: it loses no record, and no record holds up the others. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Effect, Latch, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Clocks from "../../support/Clocks.ts"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"
import { poll, until } from "../../support/until.ts"
import * as SilentProxy from "../SilentProxy.ts"
import {
  becomesHealthy,
  cached,
  count,
  drained,
  endlessLeases,
  fill,
  intercepted,
  invalidatedBy,
  isListening,
  isolated,
  isRemoved,
  leaveOpen,
  listener,
  metric,
  noted,
  notes,
  ofUsers,
  outage,
  postponed,
  run,
  Server,
  serverLayer,
  session,
  start,
  startLogged,
  users,
  withQuickChecks
} from "../support.ts"
import { growLimits } from "../timeLimits.ts"

const slow = { pollInterval: "1 hour" } as const
const misspelt = { listen: false, pollIntervall: "1s" }

/** Starts the layer without a migration, and tells its warnings of options and how often it has begun to listen. */
const observed = (options: Outbox.LayerOptions, canListen = true) =>
  Effect.gen(function* () {
    const { layer, lines } = recorder()
    let listens = 0
    const sql = new Proxy(yield* SqlClient.SqlClient, {
      has: (sql, name) => name in sql && (canListen || name !== "listen"),
      get: (sql, name) => {
        if (name === "listen") listens++
        return Reflect.get(sql, name)
      }
    })
    yield* Layer.build(Outbox.layer([ofUsers()], options)).pipe(
      Effect.provideService(SqlClient.SqlClient, sql),
      Effect.provide(layer)
    )
    const warnings = () =>
      lines.flatMap(({ level, text }) =>
        level === "WARN" && /NOTIFY|LISTEN|unknown options/.test(text) ? [text.replaceAll("\\", "")] : []
      )
    return { listens: () => listens, warnings }
  })

/** Starts an outbox whose removals wait for ever, and waits until it has taken records. */
const hangOn = (statement: string) =>
  Effect.gen(function* () {
    const began = yield* Latch.make()
    yield* start([ofUsers("users", yield* intercepted(Effect.andThen(began.open, Effect.never)))], { listen: true })
    yield* run(statement)
    yield* began.await
  })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox's layer", (it) => {
    it.effect("keeps the records of a large statement through an outage, and tells their age", () =>
      Effect.gen(function* () {
        const rows = 10_000
        const rule = ofUsers("backlog")
        const sample = Array.from({ length: 101 }, (_, at) => Math.max(1, at * 100))
        yield* fill(users, sample)
        yield* run(Outbox.migration([rule]), `insert into users (id) select generate_series(1, ${rows})`)
        yield* run(`update ${notes} set noted = noted - interval '1 day'`)
        yield* endlessLeases
        const heal = yield* outage
        yield* start([rule])
        yield* postponed("backlog")
        assert.strictEqual(yield* noted(), rows)
        assert.isAtLeast(yield* metric("lag", "backlog"), 86_400)

        yield* heal
        yield* until(Effect.map(metric("lag", "backlog"), (lag) => lag === 0))
        assert.strictEqual(yield* count(), 0)
        assert.strictEqual(yield* metric("notes", "backlog", "applied"), rows)
        assert.isEmpty(yield* cached(users, sample))
      }).pipe(isolated())
    )

    it.effect("keeps its records during an outage of the cache, even if the client fails open", () =>
      Effect.gen(function* () {
        const bound = yield* users.bound
        const name = GhostDB.memoize("name", (_: number) => Effect.succeed("new"), {
          ttl: "1 hour",
          args: Schema.Tuple([Schema.Number]),
          schema: Schema.String
        })
        const of = { table: "users", columns: { id: Schema.NumberFromString } }
        const rules = [
          ofUsers("open store"),
          ofUsers("open bound store", bound),
          Outbox.rule({ ...of, name: "open function", store: name, keys: ({ id }) => [[id]] }),
          Outbox.rule({ ...of, name: "open tags", tags: () => ["all"] })
        ]
        yield* start(rules)
        yield* Effect.all([fill(users, [1, 3]), users.put(2, "old", { tags: ["all"] })])
        const heal = yield* outage
        yield* run("insert into users (id) values (1)")
        yield* Effect.forEach(rules, ({ name }) => postponed(name))
        assert.strictEqual(yield* count(), rules.length)
        yield* heal
        yield* drained
        assert.isEmpty(yield* cached(users, [1, 2]))
      }).pipe(isolated({ cluster: { client: { failOpen: true } } }))
    )

    it.effect("takes one batch at a time, and applies that of another process which never finishes", () =>
      Effect.gen(function* () {
        yield* fill(users, [1])
        yield* hangOn("insert into users (id) select generate_series(1, 3000)")
        assert.strictEqual(yield* noted("due > '-infinity'"), 1000)
        yield* start([ofUsers()])
        yield* drained
        assert.isEmpty(yield* cached(users, [1]))
      }).pipe(isolated())
    )

    it.effect("applies a rule's records although they were taken together with those of a rule that hangs", () =>
      Effect.gen(function* () {
        yield* run("create table others (id int)")
        const columns = { id: Schema.NumberFromString }
        const hanging = Outbox.rule({
          name: "others",
          table: "others",
          columns,
          store: yield* intercepted(Effect.never),
          keys: ({ id }) => [id]
        })
        yield* Effect.all([
          start([hanging, ofUsers()], { pollInterval: "200 millis" }),
          Outbox.awaitApplied,
          fill(users, [1])
        ])
        yield* run("do $$ begin insert into others values (2); commit; insert into users values (1); end $$")
        yield* isRemoved(1)
      }).pipe(isolated())
    )

    it.effect("leaves a pool of one connection free, while it listens and while it waits for the cache", () =>
      Effect.gen(function* () {
        yield* hangOn("insert into users (id) values (1)")
        assert.strictEqual(yield* (yield* SqlClient.SqlClient).withTransaction(count()), 1)
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("leaves the records of a rule that it does not know to a process that does", () =>
      Effect.gen(function* () {
        const next = GhostDB.forSchema(Schema.String, { prefix: "next:", key: Schema.Number })
        yield* Effect.all([fill(users, [1]), fill(next, [1])])
        yield* start([ofUsers()])
        yield* run(Outbox.migration([ofUsers("next", next)]), "insert into users (id) select generate_series(1, 1500)")
        yield* until(Effect.map(count("rule = 'users'"), (notes) => notes === 0))
        assert.deepStrictEqual([yield* noted(), yield* cached(users, [1]), yield* cached(next, [1])], [1500, [], [1]])
        yield* start([ofUsers("next", next)])
        yield* drained
        assert.isEmpty(yield* cached(next, [1]))
      }).pipe(isolated())
    )

    it.effect("sets records aside that cannot be applied, until a process starts that can", () =>
      Effect.gen(function* () {
        const store = GhostDB.forSchema(Schema.String, { prefix: "id:", key: Schema.Struct({ id: Schema.Int }) })
        const of = { name: "picky", table: "users", store }
        const picky = Outbox.rule({
          ...of,
          columns: { id: Schema.NumberFromString, team: Schema.String },
          keys: ({ id }) => {
            if (id === 2) throw new Error("not \0 this one")
            return id === 3 ? [{ id: 0.5 }] : id === 4 ? (4 as never) : [{ id }]
          }
        })
        const keys = [1, 2, 3, 4, 5].map((id) => ({ id }))
        yield* fill(store, keys)
        yield* Effect.scoped(
          Effect.gen(function* () {
            yield* Effect.andThen(start([picky]), endlessLeases)
            yield* run("insert into users (id) select generate_series(10, 1509)")
            yield* run("insert into users (id, team) values (1, null), (3, 'a'), (4, 'a'), (5, 'a')")
            yield* run("insert into users (id, team) values (2, 'a')")
            yield* until(Effect.map(metric("notes", "picky", "rejected"), (notes) => notes === 1504))
          })
        )
        assert.deepStrictEqual(yield* cached(store, keys), keys.slice(0, 4))
        assert.deepStrictEqual([yield* noted("error is not null"), yield* count("error like '%this one'")], [1504, 1])
        yield* start([Outbox.rule({ ...of, columns: { id: Schema.NumberFromString }, keys: (row) => [row] })])
        yield* drained
        assert.isEmpty(yield* cached(store, keys))
      }).pipe(isolated())
    )

    it.effect("is woken by a commit", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()], { listen: true, pollInterval: "1 hour" })
        yield* isListening
        for (const id of [1, 2]) {
          yield* fill(users, [id])
          yield* run(`insert into users (id) values (${id})`)
          yield* drained
          assert.isEmpty(yield* cached(users, [id]))
        }
      }).pipe(isolated())
    )

    it.effect("finds a commit that came after its first poll and before its LISTEN", () =>
      Effect.gen(function* () {
        const [client, committed] = [yield* SqlClient.SqlClient, yield* Latch.make()]
        const listen = (channel: string) => Effect.andThen(committed.await, Reflect.get(client, "listen")(channel))
        const late = new Proxy(client, { get: (sql, name) => (name === "listen" ? listen : Reflect.get(sql, name)) })
        yield* Effect.provideService(start([ofUsers()], { ...slow, listen: true }), SqlClient.SqlClient, late)
        yield* Effect.all([Outbox.awaitApplied, fill(users, [1]), run("insert into users values (1)"), committed.open])
        yield* isRemoved(1)
      }).pipe(isolated())
    )

    for (const [name, migration, options, isListener, warning] of [
      ["a long pollInterval, with triggers that notify", { listen: true }, slow, true, undefined],
      ["a long pollInterval, with silent triggers", {}, slow, false, /"users" send no NOTIFY.*listen: true/],
      ["listen: true, with silent triggers", {}, { listen: true }, true, /"users" send no NOTIFY/],
      ["a long pollInterval and listen: false", { listen: true }, { ...slow, listen: false }, false, undefined],
      ["the same with silent triggers", {}, { ...slow, listen: false }, false, undefined],
      ["the default pollInterval", { listen: true }, {}, false, undefined],
      ["a misspelt option", {}, misspelt, false, /unknown options: pollIntervall;/]
    ] as const) {
      it.effect(
        `${isListener ? "listens" : "polls"}, ${warning ? "and warns once" : "without a warning"}: ${name}`,
        () =>
          Effect.gen(function* () {
            yield* run(Outbox.migration([ofUsers()], migration))
            const { listens, warnings } = yield* observed(options)
            assert.lengthOf(warnings(), warning === undefined ? 0 : 1)
            if (warning !== undefined) assert.match(warnings().join(), warning)
            // The query gives a layer that would listen its turn.
            yield* isListener ? Effect.all([isListening, invalidatedBy("insert into users values (1)")]) : run("select")
            assert.strictEqual(listens(), isListener ? 1 : 0)
          }).pipe(isolated())
      )
    }

    it.effect("warns of a misspelt option of a rule", () =>
      Effect.gen(function* () {
        const options = { name: "users", table: "users", tags: () => ["a"], shema: "other" }
        yield* (yield* startLogged([Outbox.rule(options)]))(/unknown options: shema;.*"users"/)
      }).pipe(isolated())
    )

    it.effect("with a long pollInterval warns if its client cannot listen", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers()], { listen: true }))
        assert.match((yield* observed(slow, false)).warnings().join(), /cannot LISTEN.*pollInterval of 1h/)
      }).pipe(isolated())
    )

    it.effect("with a long pollInterval warns when a migration takes NOTIFY away", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers()], { listen: true }))
        const { warnings } = yield* withQuickChecks(observed(slow))
        yield* run(Outbox.migration([ofUsers()]))
        // The layer checks only a database that it has used since its last check.
        yield* Outbox.awaitApplied
        yield* until(Effect.sync(() => warnings().length > 0))
        assert.match(warnings().join(), /send no NOTIFY/)
      }).pipe(isolated())
    )

    it.effect("goes on when its connection for LISTEN is lost, and listens again", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()], { listen: true, pollInterval: "5 millis" })
        const terminate = run(`select pg_terminate_backend(pid) from pg_stat_activity where ${listener}`)
        yield* until(Effect.map(terminate, (sessions) => sessions.length > 0))
        yield* fill(users, [1])
        yield* run("insert into users (id) values (1)")
        yield* drained
        assert.isEmpty(yield* cached(users, [1]))
        yield* isListening
      }).pipe(isolated())
    )

    it.effect("uses neither LISTEN nor NOTIFY by default, and goes on after its queries have failed", () =>
      Effect.gen(function* () {
        assert.notInclude(Outbox.migration([ofUsers()]), "notify")
        // The table is away when the outbox wants to remove the record for the first time.
        const sql = yield* SqlClient.SqlClient
        const away = yield* Effect.cached(Effect.orDie(sql.unsafe(`alter table ${notes} rename to away`)))
        yield* start([ofUsers("users", yield* intercepted(away))])
        const before = yield* metric("errors")
        yield* run("insert into users (id) values (1)")
        yield* until(Effect.map(metric("errors"), (errors) => errors >= before + 2))
        yield* run("alter table ghostdb.away rename to ghostdb_outbox")
        yield* drained
        assert.strictEqual(yield* count(listener, "pg_stat_activity"), 0)
      }).pipe(isolated())
    )

    it.effect("finds a record that commits after later ones, and by a sweep one that a dump has restored", () =>
      Effect.gen(function* () {
        let skipped = 0n
        const clock = yield* Effect.map(Clock.Clock, (real) =>
          Clocks.make({
            wall: Date.now,
            monotonic: () => real.monotonicTimeNanosUnsafe() + skipped,
            sleep: (time) => real.sleep(time)
          })
        )
        yield* Effect.provideService(start([ofUsers()]), Clock.Clock, clock)
        const commit = yield* leaveOpen("insert into users (id) values (1)")
        for (const id of [2, 3]) assert.deepStrictEqual(yield* invalidatedBy(`insert into users values (${id})`), [id])
        yield* commit
        // A sweep would find it too, but only after a minute. A batch whose poll came before the commit may still take the
        // first of these records.
        for (const id of [4, 5]) {
          yield* run(`insert into users (id) values (${id})`)
          yield* until(Effect.map(count(`data ->> 'id' = '${id}'`), (left) => left === 0))
        }
        assert.isEmpty(yield* cached(users, [1]))

        // This record's transaction id is behind all cursors.
        yield* fill(users, [6])
        yield* run(`insert into ${notes} (id, rule, xid, size, data) overriding system value
          values (-1, 'users', 3, 1, jsonb_build_object('id', '6'))`)
        skipped = 60_000_000_000n
        yield* isRemoved(6)
      }).pipe(isolated())
    )

    for (const [what, statements] of Object.entries({
      "an old snapshot": ["set transaction isolation level repeatable read", "select 1"],
      "a transaction that has written": ["insert into users (id) values (0)"]
    })) {
      it.effect(`does not read applied records again while ${what} keeps them in the table`, () =>
        Effect.gen(function* () {
          const sql = yield* SqlClient.SqlClient
          const polls: Array<readonly [string, ReadonlyArray<unknown>]> = []
          const reserve = Effect.map(sql.reserve, (connection) => ({
            executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
              if (/as snapshot|'poll'/.test(text)) polls.push([text, parameters])
              return connection.executeUnprepared(text, parameters, undefined)
            }
          }))
          yield* Effect.provideService(start([ofUsers()]), SqlClient.SqlClient, { ...sql, reserve } as never)
          yield* Effect.asVoid(leaveOpen(...statements))
          yield* run("do $$ begin for id in 1..3000 loop insert into users values (id); commit; end loop; end $$")
          yield* drained
          const seen = polls.length
          yield* until(Effect.sync(() => polls.length > seen + 2))
          const [text, parameters] = polls.filter(([text]) => /ranges|'poll'/.test(text)).at(-1)!
          const [row] = yield* sql.withTransaction(
            Effect.andThen(
              // A session's first call of the function also reads the catalog, to make its plan.
              Effect.andThen(
                run("set local enable_seqscan = off", "set local enable_bitmapscan = off", "set local jit = off"),
                sql.unsafe(text, [...parameters]).unprepared
              ),
              sql.unsafe(`explain (analyze, buffers, format json) ${text}`, [...parameters]).unprepared
            )
          )
          assert.isBelow(Reflect.get(row!, "QUERY PLAN")[0].Plan["Shared Hit Blocks"], 30)
        }).pipe(isolated())
      )
    }

    it.effect("tells by itself that it hangs, and goes on with new connections when the old ones are silent", () =>
      Effect.gen(function* () {
        yield* growLimits("query", "lag")
        const proxy = yield* SilentProxy.before(yield* Server)
        const on = yield* session(proxy.server, { maxConnections: 2 })
        const logs = yield* on(startLogged([ofUsers("silent")]))
        yield* Effect.all([fill(users, [1]), becomesHealthy("silent")])
        const errors = yield* metric("errors")
        proxy.silence()
        yield* run("insert into users (id) values (1)")
        yield* Effect.all([becomesHealthy("silent", false), logs(/has not answered/), logs(/"silent" is late/)])
        yield* poll(metric("lag", "silent"), (seconds) => seconds > 1)
        yield* poll(metric("errors"), (now) => now > errors)
        proxy.admit()
        yield* Effect.all([isRemoved(1), becomesHealthy("silent")])
      }).pipe(isolated())
    )
  })
)
