/** A layer inspects its rules only when the catalog has changed, and misses no change by that. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as CatalogHash from "../../../src/outbox/check/CatalogHash.ts"
import * as Installation from "../../../src/outbox/check/Installation.ts"
import type * as LostCommits from "../../../src/outbox/check/LostCommits.ts"
import * as Names from "../../../src/outbox/declare/Names.ts"
import * as Pool from "../../../src/tables/connection/Pool.ts"
import * as Session from "../../../src/tables/connection/Session.ts"
import * as Postgres from "../../support/postgres.ts"
import { missedAfter, readersOf } from "../readers.ts"
import { isolated, notes, ofUsers, run, serverLayer, session, startIdle, withSingleWrites } from "../support.ts"

const events = Outbox.table("events", { id: "integer" })
const todos = Outbox.table("todos", { id: "integer", label: "text" })
const rules = [ofUsers(), events, todos]

const schema = run(
  "create collation exact (locale = 'C')",
  "create domain number as int",
  "create table todos (id number, label text collate exact)",
  "create table events (id int) partition by list (id)",
  "create table events_1 partition of events for values in (1)",
  "create schema other",
  "create table other.todos (id int, label text)"
)

const noter = Names.triggerFunction("ghostdb", todos.name)
const trigger = `"${Names.trigger("update", todos.name)}"`
const migration = Outbox.migration(rules)

/** A reader that has read the installation once, with the statements that it sends from then on. */
const prepared = Effect.gen(function* () {
  yield* Effect.andThen(schema, run(migration))
  const send = Session.withoutTimeout(Pool.ofClient(yield* SqlClient.SqlClient))
  const sent: Array<string> = []
  const query: LostCommits.Query<unknown> = (text, ...parameters) => {
    sent.push(text)
    return send(text, ...parameters)
  }
  const reader = Installation.reader(undefined, rules)
  const read = Effect.suspend(() => reader(query))
  const first = yield* read
  return { first, read, sent, afresh: Effect.suspend(() => Installation.reader(undefined, rules)(send)) }
})

/** All that a layer acts on. */
const findingsOf = ({
  catalogHash,
  horizon,
  lastLoss,
  now,
  coarseVersion,
  exactVersion,
  ...rest
}: Installation.Installation) => ({
  ...rest,
  lostAt: lastLoss?.at
})

/** Each of these changes the findings of the one before. */
const changes: ReadonlyArray<ReadonlyArray<string>> = [
  [`alter table todos disable trigger ${trigger}`],
  [`alter table todos enable trigger ${trigger}`],
  ["alter table todos disable trigger user", migration],
  [`update pg_trigger set tgenabled = 'D' where tgrelid = 'todos'::regclass`],
  [migration],
  [`alter trigger ${trigger} on todos rename to other`],
  ["drop trigger other on todos", migration],
  [`create or replace function ${noter} returns trigger language plpgsql as 'begin return null; end'`],
  [migration],
  [`alter function ${noter} set schema other`],
  [`alter function ${Names.triggerFunction("other", todos.name)} set schema ghostdb`],
  [`drop function ${noter} cascade`],
  [migration],
  [Outbox.migration(rules, { listen: true })],
  ["alter table todos rename label to title"],
  ["alter table todos rename title to label"],
  ["update pg_collation set collisdeterministic = false where collname = 'exact'"],
  ['alter table todos alter label type text collate "C"'],
  ["update pg_type set typbasetype = 'oid'::regtype where typname = 'number'"],
  ["alter table todos alter id type bigint using 1"],
  ["alter table todos rename to away"],
  ["alter table away rename to todos"],
  ["set search_path = other, public"],
  [Outbox.migration([todos]), "reset search_path"],
  ["alter schema other rename to another"],
  ["alter table another.todos rename to away"],
  [Outbox.migration([Outbox.table("todos", { id: "integer" })])],
  ["create table child () inherits (todos)"],
  ["alter table child no inherit todos"],
  ["create table events_2 partition of events for values in (2)"],
  ["alter table events detach partition events_2"],
  ["drop table events_1"],
  // A subscription needs the row trigger in the role `replica`.
  ["alter table todos enable trigger user"],
  ["insert into pg_subscription_rel values (1, 'todos'::regclass, 'r', '0/0')"],
  ["create function writes() returns int language sql as 'select 1'"],
  ["alter function writes stable"],
  [`select setval('${notes}_last_loss', 1)`],
  [`truncate ${notes}`],
  [`alter table ${notes} rename to away`],
  ["alter table ghostdb.away rename to ghostdb_outbox"],
  [Outbox.migration(rules, { schema: "public" })]
]

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the check of the catalog", (it) => {
    it.effect("finds after each kind of change what a process finds that has just started", () =>
      Effect.gen(function* () {
        const { afresh, first, read } = yield* prepared
        let before = first
        for (const statements of changes) {
          yield* run(...statements)
          const [now, name] = [yield* read, statements.join("; ").slice(0, 100)]
          assert.deepStrictEqual(findingsOf(now), findingsOf(yield* afresh), name)
          assert.notDeepEqual(findingsOf(now), findingsOf(before), name)
          if (now.exactVersion !== before.exactVersion)
            assert.notStrictEqual(now.coarseVersion, before.coarseVersion, name)
          before = now
        }
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("is one query while the application works, and one more after a change", () =>
      Effect.gen(function* () {
        const { read, sent } = yield* prepared
        const queriesAfter = (...statements: ReadonlyArray<string>) =>
          Effect.map(Effect.all([run(...statements), Effect.sync(() => sent.splice(0)), read]), () => sent.length)
        assert.strictEqual(yield* queriesAfter("create temporary table first ()"), 2)
        const work = ["insert into todos values (1)", "truncate todos", "vacuum analyze todos", "reindex table users"]
        assert.strictEqual(yield* queriesAfter(...work, "create temporary table second (id int primary key)"), 1)
        assert.strictEqual(yield* queriesAfter("alter table todos disable trigger user"), 2)
        assert.strictEqual(yield* queriesAfter(), 1)
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("has a fingerprint of each catalog that it reads", () =>
      Effect.gen(function* () {
        const { sent } = yield* prepared
        const catalogsIn = (text = "") => new Set(text.match(/(?<=(?:from|join) )pg_\w+/g))
        assert.deepStrictEqual(catalogsIn(sent[1]), catalogsIn(CatalogHash.of("")))
      }).pipe(isolated())
    )

    it.effect("keeps nothing of a change that came and went between its two queries", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(schema, run(migration))
        const send = Session.withoutTimeout(Pool.ofClient(yield* SqlClient.SqlClient))
        const reader = Installation.reader(undefined, rules)
        // Only the inspection has a parameter.
        const meanwhile: LostCommits.Query<unknown> = (text, ...parameters) =>
          Effect.flatMap(send(parameters.length > 0 ? "create table child () inherits (todos)" : "select"), () =>
            send(text, ...parameters)
          )
        assert.deepStrictEqual((yield* reader(meanwhile)).broken, [todos.name])
        yield* run("drop table child")
        assert.isEmpty((yield* reader(send)).broken)
      }).pipe(isolated())
    )

    it.effect("follows a write at once if the function of any rule has gone", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(schema, startIdle(rules))
        const other = yield* session()
        const write = Effect.andThen(
          other.sql.unsafe(`drop function ${noter} cascade`),
          run("insert into todos values (1)")
        )
        assert.strictEqual(yield* missedAfter(readersOf({ todos: todos.all, events: events.all }), write), "todos")
      }).pipe(withSingleWrites, isolated())
    )
  })
)
