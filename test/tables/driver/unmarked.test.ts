/** Transactions whose code cannot be told from other requests, as those of Prisma: who loses which hits meanwhile. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import { database, exec, pgPool, promised, secondPool, startIdle, withCache } from "./support.ts"
import { begin, gate, pair, rolledBack } from "./untracked.ts"

const tables = ["users", "posts", "likes", "orders", "totals", "events", "tags", "notes", "ruled", "odd"]

const plpgsql = (name, returns, body) =>
  `create function ${name} returns ${returns} language plpgsql as $$ begin ${body}; end $$;`

const schema = `
  create table users (id int primary key, n int);
  create table posts (id int primary key, n int, author int references users on update cascade on delete cascade);
  create table likes (id int, n int, post int references posts on delete cascade);
  create table events (id int, n int) partition by list (id);
  create table events_1 partition of events default;
  ${["orders", "totals", "tags", "notes", "ruled", "odd", "unlisted"].map((name) => `create table ${name} (id int, n int);`).join("")}
  ${tables.map((name) => `insert into ${name} (id, n) values (1, 1);`).join("")}
  update posts set author = 1; update likes set post = 1;
  ${plpgsql("bump()", "int", "if true then update totals set n = n + 1; end if; return 1")}
  create function indirectly() returns int language sql stable as 'select bump()';
  ${plpgsql("on_order()", "trigger", "perform bump(); return new")}
  create trigger counts after insert on orders for each row execute function on_order();
  ${plpgsql("on_odd()", "trigger", "execute 'update ta' || 'gs set n = n + 1'; return new")}
  create trigger hides after update on odd for each row execute function on_odd();
  alter table notes alter n set default bump();
  create rule also as on update to ruled do also update tags set n = n + 1;
  create view tag_view as select * from tags;`

const allBut = (lost) => tables.filter((table) => !lost.includes(table))

const sum = (table) => `select coalesce(sum(n), 0)::int as n from ${table}`

const declared = tables.map((name) => Outbox.table(name))
const reads = (table) => [declared[tables.indexOf(table)].all]
const options = { args: Schema.String, schema: Schema.Number, ttl: "1 hour", reads }

const outbox = (local) => ({
  cache: () => Layer.provide(NearCache.layer({ capacity: 100, consistent: true }), GhostDBTest),
  migration: Outbox.migration(declared),
  start: (driver) => Effect.andThen(startIdle({ driver }, declared), Effect.context()),
  wrap: Outbox.driver,
  query: (f) => Outbox.query("sum", f, { ...options, local })
})

const caches = {
  "the outbox": outbox(false),
  "local queries of the outbox": outbox(true),
  PgCache: {
    migration: PgCache.migration(declared),
    start: (driver) => Layer.build(PgCache.layer(declared, { driver })),
    wrap: PgCache.driver,
    query: (f) => PgCache.query("sum", f, options)
  }
}

/** `read` loads through `on`, and `hitting` gives the tables that a request outside all transactions gets without a load. */
const withPrisma = ({ cache, migration, query, start, wrap }, test) =>
  withCache(
    () =>
      Effect.gen(function* () {
        const raw = yield* Effect.flatMap(database, (url) => pgPool(url, { max: 4 }))
        yield* promised(() => exec(raw, schema).then(() => exec(raw, migration)))
        const run = Effect.runPromiseWith(yield* start(yield* secondPool(raw)))
        // `PgCache` drops its entries once more when the transactions have ended that other tests had open at its start.
        const ask = (text) => promised(async () => Number((await raw.query(`select ${text} as id`)).rows[0].id))
        const startedAt = yield* ask("txid_current()")
        yield* poll(ask("txid_snapshot_xmin(txid_current_snapshot())"), (oldest) => oldest > startedAt)
        const db = pair("Prisma's adapter on a Pool of pg").use(wrap(raw))
        const state = { loads: 0, on: db }
        const cached = query((table) =>
          promised(async () => {
            state.loads++
            return (await state.on.run(sum(table)))[0].n
          })
        )
        const read = (on, table) => {
          state.on = on
          return run(cached(table))
        }
        const hitting = async () => {
          const found = []
          for (const table of tables) {
            const before = state.loads
            await read(db, table)
            if (state.loads === before) found.push(table)
          }
          return found
        }
        // A catalog that is being checked on a slow machine costs hits, so this waits for them.
        const hitsAllBut = (lost) =>
          Effect.runPromise(poll(promised(hitting), (found) => found.join() === allBut(lost).join()))
        yield* promised(() => hitsAllBut([]).then(() => test({ db, hitsAllBut, hitting, raw, read, run, state })))
      }),
    cache?.()
  )

/** Statements, and the tables whose hits each costs. */
const costs = {
  "select n from users": [],
  "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE": [],
  "insert into unlisted values (1, 1)": [],
  'INSERT INTO "public"."users" ("id","n") VALUES (2, 1) RETURNING "public"."users"."id"': ["users"],
  'UPDATE "public"."users" SET "n" = 2 WHERE "public"."users"."id" = 1': ["users"],
  "update users set n = (select 1 where true), id = 2": ["users", "posts", "likes"],
  "insert into users values (1, 1) on conflict (id) do update set id = 2": ["users", "posts", "likes"],
  "delete from only users": ["users", "posts", "likes"],
  "with gone as (delete from tags returning n) select * from gone": ["tags"],
  "select n from tags for update": ["tags"],
  "insert into orders values (2, 1)": ["orders", "totals"],
  "insert into notes (id) values (2)": ["notes", "totals"],
  "select indirectly()": ["totals"],
  "update events_1 set n = 2": ["events"],
  "update odd set n = 2": tables,
  "update ruled set n = 2": tables,
  "update tag_view set n = 2": tables,
  "do $$ begin update tags set n = 2; end $$": tables,
  "select set_config('app.tenant', '7', true)": tables
}

describe.skipIf(!Postgres.isInstalled).each(Object.entries(caches))("an unmarked transaction with %s", (_, cache) => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect(
      "reads its own writes, and costs others only the tables that it may have written, until its rollback",
      () =>
        withPrisma(cache, async ({ db, hitsAllBut, hitting, read }) => {
          for (const [statement, lost] of Object.entries(costs)) {
            await rolledBack(db, async (tx) => {
              await tx.run(statement)
              await hitsAllBut(lost)
              for (const table of tables)
                assert.strictEqual(await read(tx, table), (await tx.run(sum(table)))[0].n, `${table}: ${statement}`)
            })
            assert.deepStrictEqual(await hitting(), tables, statement)
            for (const table of tables) assert.strictEqual(await read(db, table), 1, `${table}: ${statement}`)
          }
        })
    )

    it.effect("lets others store what they load from other tables", () =>
      withPrisma(cache, async ({ db, hitsAllBut, read }) => {
        await rolledBack(db, async (tx) => {
          await tx.run("update tags set n = 2")
          await db.run("update totals set n = 5")
          await hitsAllBut(["tags"])
          assert.strictEqual(await read(db, "totals"), 5)
        })
      })
    )

    it.effect("follows a trigger, a foreign key and a default that are newer than the layer", () =>
      withPrisma(cache, async ({ db, hitting, raw }) => {
        await exec(raw, "create table a (id int primary key); create table b (id int); insert into a values (1)")
        const steps = [
          ["select", "delete from a", []],
          ["alter table likes add foreign key (id) references a on delete cascade", "delete from a", ["likes"]],
          ["alter table b alter id set default bump()", "insert into b default values", ["totals"]],
          [
            "create trigger late after insert on a for each row execute function on_order()",
            "insert into a values (2)",
            ["totals"]
          ]
        ]
        for (const [definition, write, lost] of steps) {
          await exec(raw, definition)
          const beside = promised(() => rolledBack(db, (tx) => tx.run(write).then(hitting)))
          await Effect.runPromise(poll(beside, (found) => found.join() === allBut(lost).join()))
        }
      })
    )

    it.effect("takes no value from a load that is older than its write", () =>
      withPrisma(cache, async ({ db, read, state }) => {
        await db.run("update tags set n = 2")
        const [asked, done] = [gate(), gate()]
        const slow = { run: (text) => db.run(text).finally(() => asked.open() ?? done.opened) }
        const outside = read(slow, "tags")
        await asked.opened
        const inside = await rolledBack(db, async (tx) => {
          await tx.run("update tags set n = 3")
          const loads = state.loads
          const joined = read(tx, "tags")
          // A read of another table takes as long as this one needs to join the load.
          await read(tx, "users")
          done.open()
          return [await joined, state.loads > loads]
        })
        assert.deepStrictEqual([inside, await outside], [[3, true], 2])
      })
    )

    it.effect("leaves no uncommitted row behind that a load has got by an unseen statement", () =>
      withPrisma(cache, async ({ db, read }) => {
        await db.run("update tags set n = 2")
        const inside = await rolledBack(db, async (tx) => {
          await tx.run("update tags set n = 3")
          const rows = await tx.run(sum("tags"))
          return read({ run: async () => rows }, "tags")
        })
        assert.deepStrictEqual([inside, await read(db, "tags")], [3, 2])
      })
    )

    it.effect("leaves no row of its snapshot behind, also in a load that shares another's statement", () =>
      withPrisma(cache, async ({ db, read }) => {
        const tx = await begin(db.transaction)
        await tx.run("set transaction isolation level repeatable read").then(() => tx.run("select 1"))
        await db.run("update tags set n = 2").then(() => db.run("update totals set n = 2"))
        const [asked, batch] = [gate(), gate()]
        const unseen = read({ run: () => asked.open() ?? batch.opened }, "totals")
        await asked.opened
        const seen = await read(
          { run: (text) => tx.run(text).finally(() => tx.run(sum("totals")).then(batch.open)) },
          "tags"
        )
        assert.deepStrictEqual([seen, await unseen], [1, 1])
        await tx.commit()
        assert.deepStrictEqual([await read(db, "tags"), await read(db, "totals")], [2, 2])
      })
    )
  })
})

describe.skipIf(!Postgres.isInstalled)("a store that names no table, beside an unmarked transaction", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("has hits until the first write, and afterwards only with transactional: false", () =>
      withPrisma(caches["the outbox"], async ({ db, hitsAllBut, run }) => {
        const options = { args: Schema.Tuple([]), schema: Schema.Number, ttl: "1 hour" }
        const counting = (transactional) => {
          let loads = 0
          return GhostDB.memoize(`of ${transactional}`, () => Effect.sync(() => ++loads), { ...options, transactional })
        }
        const [usual, remote] = [counting(undefined), counting(false)]
        const both = Effect.all([usual(), remote()])
        await run(both)
        await rolledBack(db, async (tx) => {
          await tx.run("select 1")
          await hitsAllBut([])
          await run(poll(both, (values) => values.join() === "1,1"))
          await tx.run("insert into unlisted values (1, 1)")
          const [own, far] = await run(both)
          assert.deepStrictEqual([own > 1, far], [true, 1])
        })
        assert.deepStrictEqual(await run(both), [1, 1])
      })
    )
  })
})
