/** A change of one table's definition drops only that table's entries, and each drop is counted with its cause. */
import { assert } from "@effect/vitest"
import { Effect, Fiber, Latch, Metric, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import * as Series from "../../support/Series.ts"
import { until } from "../../support/until.ts"
import { withSql } from "../bare.ts"
import { connect, run, Server, start } from "../support.ts"
import { bare, createItems, items, log, lower, passSecond, suite } from "./world.ts"

const tables = ["items", "parts", "prices"]

/** `parts` has a row for each item, and `prices` has nothing to do with either. */
const prepared = Effect.gen(function* () {
  const w = yield* bare
  yield* w.sql(`create index on items (grp); ${createItems("prices")}; create index on prices (grp);
    create table parts (id int primary key, grp int, n int default 0) partition by range (id); create index by_grp on parts (grp);
    create table low partition of parts for values from (0) to (5); create table high partition of parts for values from (5) to (10);
    insert into parts select id, grp from items`)
  yield* w.sql(PgCache.migration(tables))
  const process = (isShared = false) =>
    Effect.gen(function* () {
      const client = yield* connect(yield* Server, w.database)
      const own = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
        Effect.provideService(effect, SqlClient.SqlClient, client)
      const layer = (isShared ? PgCache.layerShared : PgCache.layer)(tables, { release: "1" })
      const provide = yield* own(start(layer))
      const inside = <A, E, R>(effect: Effect.Effect<A, E, R>) => own(provide(effect))
      const state = { afterLoad: Effect.void as Effect.Effect<void> }
      const load = (text: string) =>
        withSql((sql) => sql.unsafe<{ readonly n: number }>(text)).pipe(
          Effect.map(([row]) => row?.n ?? -1),
          Effect.tap(() => state.afterLoad)
        )
      const options = { args: Schema.String, schema: Schema.Number, ttl: "1 hour" } as const
      const query = inOwnProcess(() => PgCache.query("n", load, options))
      const [read, stats] = [(text: string) => inside(query(text)), inside(PgCache.stats)]
      /** Fails if the value is old. */
      const isHit = (text: string) =>
        Effect.gen(function* () {
          const { hits } = yield* stats
          assert.strictEqual(yield* read(text), (yield* w.sql(text))[0]?.n ?? -1, text)
          return (yield* stats).hits > hits
        })
      const drops = Effect.map(stats, ({ drops }) =>
        Object.fromEntries(drops.map(({ cause, count, table }) => [`${cause} ${table}`, count]))
      )
      const warm = (...texts: ReadonlyArray<string>) => Effect.forEach(texts, (text) => until(text, isHit(text)))
      /** Runs a read up to the end of its statement. The result lets it finish. */
      const begin = (text: string) =>
        Effect.gen(function* () {
          const [loaded, gate] = [yield* Latch.make(), { isOpen: false }]
          // A load that waits for a latch is not stored, but one that sleeps is.
          const held = Effect.whileLoop({ while: () => !gate.isOpen, body: () => Effect.sleep(5), step: () => {} })
          state.afterLoad = Effect.andThen(loaded.open, held)
          const fiber = yield* Effect.tap(Effect.forkChild(read(text)), () => loaded.await)
          state.afterLoad = Effect.void
          return Effect.suspend(() => {
            gate.isOpen = true
            return Fiber.join(fiber)
          })
        })
      return { begin, drops, inside, isHit, read, stats, warm }
    })
  return { ...w, process }
})

const price = (grp: number) => `select n from prices where grp = ${grp}`
const part = (grp: number) => `select n from parts where grp = ${grp}`

/** Reads of `parts`: narrowed, whole, through a partition, and joined. */
const ofParts = [
  part(1),
  "select sum(n)::int as n from parts",
  "select n from low where id = 1",
  "select parts.n from items join parts on parts.id = items.id where items.grp = 1"
]

const changes = {
  "a new column": "alter table parts add note text",
  "a rewritten column": "alter table parts alter n type int using n + 5",
  "a right": "grant select on parts to public",
  "a policy": "create policy own on parts using (true)",
  TRUNCATE: "truncate parts",
  "TRUNCATE of a partition": "truncate low",
  "VACUUM FULL": "vacuum full parts",
  "a new partition": "create table rest partition of parts default",
  "a detached partition": "alter table parts detach partition low",
  "disabled triggers": "alter table low disable trigger all; update low set n = 7"
}

/** Replaces the trigger function of `parts` by one that notes nothing. It needs no lock on the table. */
const silence = `do $$ begin execute format('create or replace function %s returns trigger language plpgsql security definer as %L',
  (select min(tgfoid)::regprocedure from pg_trigger where tgrelid = 'parts'::regclass), 'begin return null; end'); end $$`

suite("a change of one table", (test) => {
  for (const [name, change] of Object.entries(changes)) {
    test(`by ${name} ends its entries and loads, and no other table's`, function* () {
      const { process, sql } = yield* prepared
      const [one, other] = [yield* process(true), yield* process(true)]
      yield* one.warm(price(1), ...ofParts)
      yield* Effect.all([one.warm(price(2), part(2)), GhostDB.awaitIdle])
      const running = [yield* one.begin(price(3)), yield* one.begin(part(3))]
      yield* sql(change)
      assert.isTrue(yield* one.isHit(price(1)))
      yield* Effect.all(running)
      assert.deepStrictEqual(yield* Effect.forEach([price(3), part(3)], one.isHit), [true, false])
      for (const text of ofParts) assert.isFalse(yield* one.isHit(text), text)
      assert.deepStrictEqual(yield* Effect.forEach([price(2), part(2)], other.isHit), [true, false])
      assert.deepStrictEqual(yield* one.drops, { "ddl parts": 1 })
    })
  }

  test("by an index, and then by the migration, keeps the other tables' entries", function* () {
    const { process, sql } = yield* prepared
    const one = yield* process()
    yield* one.warm(price(1), part(1))
    for (const change of ["create index on parts (n)", "drop index by_grp", PgCache.migration(tables)]) {
      yield* Effect.all([sql(change), passSecond, one.isHit(part(1))])
      assert.isTrue(yield* one.isHit(price(1)), change.slice(0, 30))
    }
    assert.hasAllKeys(yield* one.drops, ["ddl parts"])
  })

  test("4: holds each open transaction in doubt for that table alone", function* () {
    const { process, session, sql } = yield* prepared
    const [one, other, writer] = [yield* process(true), yield* process(true), yield* session()]
    const definition = yield* sql.value(
      "select pg_get_functiondef(min(tgfoid)) from pg_trigger where tgrelid = 'parts'::regclass"
    )
    yield* Effect.all([one.warm(price(1)), other.warm(price(1)), sql(silence)])
    yield* Effect.all([writer("begin; update parts set n = 9"), sql(definition), passSecond])
    yield* Effect.all([one.warm(part(1), part(2)), GhostDB.awaitIdle])
    const running = yield* one.begin(part(3))
    yield* Effect.all([writer("commit"), one.isHit(price(1)), running])
    assert.deepStrictEqual(yield* Effect.forEach([part(3), part(1), price(1)], one.isHit), [false, false, true])
    assert.deepStrictEqual(yield* one.drops, { "ddl parts": 1, "open_transaction parts": 1 })
    // This process notices the change only after that commit. It holds none in doubt, and the entry has its epoch.
    assert.isFalse(yield* other.isHit(part(2)))
  })

  test("loses no note of another table that comes with it", function* () {
    const { process, sql } = yield* prepared
    const one = yield* process()
    yield* one.warm(price(1), price(2))
    yield* sql("update prices set n = 1 where grp = 1; alter table parts add note text")
    assert.deepStrictEqual(yield* Effect.forEach([price(1), price(2)], one.isHit), [false, true])
  })

  test("ends the entries of each of its declarations", function* () {
    const w = yield* bare
    const sparing = PgCache.table("items", { grp: "integer" }, { ignoredColumns: ["id"] })
    yield* w.sql(PgCache.migration([items, sparing]))
    const one = yield* w.process({ table: sparing, tables: [items, sparing] })
    yield* Effect.all([one.warm(1), w.sql("alter table items alter n type int using n + 1"), one.check(1)])
    assert.deepStrictEqual((yield* one.stats).drops, [{ cause: "ddl", table: "items", count: 1 }])
  })
})

suite("the statistics and the metrics", (test) => {
  test("count each drop with its cause and its table", function* () {
    yield* lower({ notes: 20, bytes: 2000, counted: 25 })
    const { process, session, sql } = yield* prepared
    const metrics = Effect.provideService(Metric.MetricRegistry, new Map())
    yield* sql("create view cheap as select n from prices where grp = 1")
    const [one, writer] = [yield* metrics(process()), yield* session()]
    const counted = Effect.map(metrics(Series.all), (all) =>
      all
        .filter(({ name }) => name === "ghostdb.pgcache.drops")
        .map(({ count, labels }) => [`${labels.cause} ${labels.table}`, count] as const)
    )
    const [expected, series]: [Record<string, number>, number] = [{}, (yield* counted).length]
    const inserts = (count: number) => sql(`insert into items (grp) select generate_series(1, ${count})`)
    const events = {
      "definition *": Effect.andThen(
        sql("create or replace view cheap as select n from prices where grp = 2"),
        passSecond
      ),
      "ddl items": sql("truncate items"),
      "unknown_rows items": inserts(200),
      "missed_notes *": Effect.replicateEffect(inserts(1), 30),
      "lost_note *": Effect.andThen(writer("begin; select txid_current()"), sql(`select nextval('${log}_last_loss')`)),
      "open_transaction *": writer("commit"),
      "restart *": sql(`truncate ${log}`),
      "connection *": one.inside(run("set search_path = public, pg_catalog"))
    }
    for (const [drop, event] of Object.entries(events)) {
      yield* Effect.all([one.warm("select n from cheap"), event, one.isHit(price(1))])
      expected[drop] = 1
      assert.deepStrictEqual(yield* one.drops, expected)
      assert.deepStrictEqual(Object.fromEntries((yield* counted).filter(([, count]) => count > 0)), expected)
    }
    assert.lengthOf(yield* counted, series, "each series has begun with the layer")
  })

  test("sum the confirmations and the bytes of a program's layers", function* () {
    const { process } = yield* prepared
    const metrics = Effect.provideService(Metric.MetricRegistry, new Map())
    const shown = Effect.map(metrics(Series.all), (all) =>
      ["confirmations", "bytes"].map((what) => all.find(({ name }) => name === `ghostdb.pgcache.${what}`)?.count)
    )
    const one = yield* metrics(process())
    const first = yield* Effect.andThen(one.read(price(1)), one.stats)
    const second = yield* Effect.scoped(
      Effect.gen(function* () {
        const other = yield* metrics(process())
        const { bytes, confirmations } = yield* Effect.andThen(other.warm(price(1), price(2)), other.stats)
        assert.deepStrictEqual(yield* shown, [first.confirmations + confirmations, first.bytes + bytes])
        return confirmations
      })
    )
    assert.isAbove(first.bytes, 0)
    assert.deepStrictEqual(yield* shown, [first.confirmations + second, first.bytes])
  })
})
