/** A migration that has nothing to do only reads the catalog, and yet a migration overlooks nothing that it can repair. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { bare, items, log, pool, sessionOn, suite, type World } from "../log/world.ts"

const partitioned = (name: string) => `create table ${name} (id int primary key, grp int) partition by range (id);
  create table ${name}_low partition of ${name} for values from (0) to (10); create table ${name}_rest partition of ${name} default`

/** A database whose tables belong to a role that is no superuser, with a session of that role. */
const owned = Effect.gen(function* () {
  const w = yield* bare
  const owner = yield* w.role("owner")
  yield* w.sql(`grant create on database ${w.database} to ${owner}; grant create on schema public to ${owner};
    alter table items owner to ${owner}`)
  return { ...w, owner, asOwner: yield* w.session(owner) }
})

/** All that a migration installs, without oids. */
const installed = ({ sql }: World) =>
  sql(`select concat(pg_get_triggerdef(oid), tgenabled) as text from pg_trigger
    union all select concat(proname, prosecdef, prosrc, proacl) from pg_proc where proname ^@ 'ghostdb_' order by 1`)

suite("a repeated migration", (test) => {
  test("locks no table, writes nothing, and leaves the caller's settings", function* () {
    const { asOwner } = yield* owned
    yield* asOwner(`${partitioned("parts")}; create table parent (id int primary key); create table child () inherits (parent);
      create table plain (n int)`)
    const declared = PgCache.table("parts", { grp: "integer" }, { ignoredColumns: ["id"] })
    const text = PgCache.migration([items, "items", "parts", declared, "parts_low", "parent", "plain"])
    const settings = asOwner("select name, setting from pg_settings")
    yield* asOwner(text)
    yield* asOwner("begin; set local jit = on; set local enable_hashjoin = off")
    const before = yield* settings
    yield* asOwner(text)
    const locked = yield* asOwner(
      `select relation::regclass from pg_locks where pid = pg_backend_pid() and relation >= 16384`
    )
    assert.deepStrictEqual([locked, yield* asOwner.value("txid_current_if_assigned()")], [[], null])
    assert.deepStrictEqual(yield* settings, before)
  })

  test("plans no more queries for more tables, and compiles none", function* () {
    const { database, port, sql } = yield* bare
    /** For each plan, its flags for compiling. */
    const plansFor = (count: number) =>
      Effect.gen(function* () {
        const names = Array.from({ length: count }, (_, at) => `of_${count}_${at}`)
        const tables = [...names, ...names.map((name) => PgCache.table(name, { grp: "integer" }))]
        const [text, on] = [PgCache.migration(tables), yield* pool(port, database, { max: 1 })]
        const plans: Array<string> = []
        on.on("connect", (client) => client.on("notice", ({ detail }) => plans.push(String(detail))))
        yield* Effect.andThen(sql(names.map(partitioned).join(";")), sql(text))
        yield* Effect.forEach(
          ["set jit = on; set client_min_messages = log; set debug_print_plan = on", text],
          sessionOn(on)
        )
        return plans.flatMap((plan) => /:jitFlags\s+(\d+)/.exec(plan)?.[1] ?? [])
      })
    const [few, many] = [yield* plansFor(4), yield* plansFor(8)]
    assert.deepStrictEqual([many.length, new Set(many)], [few.length, new Set(["0"])])
  })

  test("repairs each fault of one declaration among others", function* () {
    const w = yield* bare
    const [other, tables] = [yield* w.role("other"), [items, "parts", "users"]]
    yield* w.sql(`${partitioned("parts")}; create table users (id int primary key, nick text)`)
    const run = w.sql(PgCache.migration(tables))
    const noter = `ghostdb_log."ghostdb_log_note_${items.name}"()`
    yield* run
    for (const fault of [
      "alter table items disable trigger user",
      "alter table parts_low disable trigger all",
      `alter table items enable always trigger "ghostdb_log_row_${items.name}"`,
      `drop trigger "ghostdb_log_truncate_${items.name}" on items`,
      `alter function ${noter} security invoker`,
      `create or replace function ${noter} returns trigger language plpgsql security definer as 'begin return null; end'`,
      `drop function ${noter} cascade`,
      "create index on users (nick)",
      "alter table users rename id to key",
      "create index on parts_low (grp)",
      "create table parts_new partition of parts for values from (10) to (20)",
      "create table child () inherits (users)",
      `alter table parts_rest owner to ${other}`,
      `drop function ${log}_watch`
    ]) {
      yield* Effect.andThen(w.sql("begin"), w.sql(fault))
      const faulty = yield* installed(w)
      const repaired = yield* Effect.andThen(run, installed(w))
      const fresh = yield* Effect.all([w.sql(PgCache.removal(tables)), run, installed(w), w.sql("rollback")])
      assert.notDeepEqual(repaired, faulty, fault)
      assert.deepStrictEqual(repaired, fresh[2], fault)
    }
  })

  test("still refuses a declared column that is gone, and an owner who has lost a right", function* () {
    const { asOwner, owner, sql } = yield* owned
    const refusal = Effect.map(Effect.flip(asOwner(PgCache.migration([items]))), ({ message }) => message)
    yield* Effect.andThen(asOwner(PgCache.migration([items])), sql(`revoke insert on ${log} from ${owner}`))
    assert.match(yield* refusal, /may not write to the log/)
    yield* sql(`grant insert on ${log} to ${owner}; alter table items drop grp`)
    assert.match(yield* refusal, /names the column "grp"/)
  })
})
