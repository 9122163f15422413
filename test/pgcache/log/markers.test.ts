/** DDL markers stand in for the catalog's versions, so they must change with each definition, and with nothing else. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as Queries from "../../../src/pgcache/log/Queries.ts"
import * as Names from "../../../src/pgcache/sql/LogNames.ts"
import * as Session from "../../../src/tables/connection/Session.ts"
import { databaseOf } from "../../../src/tables/driver/Driver.ts"
import { until } from "../../support/until.ts"
import { items, log, passSecond, pool, suite, type World, world } from "./world.ts"

const routine = (name: string, body: string) =>
  `create or replace function ${name} returns int language sql stable as '${body}'`

/** Each needs only those before it. `@` stands for a role. */
const changes = [
  "create table other (id int, name text)",
  "alter table other add more int",
  "alter table other rename more to further",
  "alter table other alter further set not null",
  "alter table other alter further drop not null",
  "create unique index one on other (id)",
  "drop index one",
  "create unique index concurrently one on other (id)",
  "alter table other add foreign key (further) references other (id) on delete cascade",
  "grant select on other to @",
  "grant update (name) on other to @",
  "create policy own on other using (true)",
  "alter policy own on other using (false)",
  "create rule quiet as on delete to other do instead nothing",
  "create view seen as select 1 as n",
  "create or replace view seen as select 2 as n",
  "alter view seen rename to aside; alter view aside rename to seen",
  "create materialized view kept as select 1",
  "create table child (like other)",
  "alter table child inherit other",
  "alter table child no inherit other",
  routine("one()", "select 1"),
  routine("one()", "select 2"),
  routine("one(int)", "select 3"),
  "alter table child alter id set default 0",
  "alter table child alter id set default one()",
  "alter table child add check (id > one())",
  "create function nothing() returns trigger language plpgsql as 'begin return null; end'",
  "create trigger idle after insert on child execute function nothing()",
  "alter table child disable trigger idle",
  "create type mood as enum ('good')",
  "alter type mood add value 'bad'",
  "alter type mood rename value 'bad' to 'fair'",
  "alter type mood rename to temper",
  "create type pair as (a int)",
  "alter type pair add attribute b int",
  "alter type pair rename attribute b to c",
  "create domain positive as int",
  "alter domain positive add check (value >= one())",
  "alter domain positive set default one()",
  "create operator ## (rightarg = int, function = one)",
  "create cast (pair as int) with inout",
  'create collation plain from "C"',
  'alter table child alter name type text collate "C"',
  "create text search dictionary words (template = simple)",
  "create text search configuration search (copy = simple)",
  "alter text search configuration search alter mapping for word with words",
  "create schema further",
  "alter table child set schema further",
  "grant usage on schema further to @",
  "grant pg_monitor to @",
  "alter role @ bypassrls",
  `revoke all on sequence ${log}_last_loss from current_user`,
  "drop view seen"
]

const markerOfAll = ({ database, port }: World) =>
  Effect.map(pool(port, database, { max: 1 }), (driver) =>
    Effect.suspend(Queries.make(Session.make(databaseOf(driver).pool), Names.of(), [items]).markerOfAll)
  )

suite("the DDL marker of all definitions", (test) => {
  test("changes with each kind of definition", function* () {
    const w = yield* world
    const [marker, role] = [yield* markerOfAll(w), yield* w.role("user")]
    for (const change of changes) {
      const before = yield* marker
      assert.strictEqual(yield* marker, before)
      yield* w.sql(change.replace("@", role))
      assert.notEqual(yield* marker, before, change)
    }
  })

  test("stays the same through writes, temporary relations and new roles", function* () {
    const w = yield* world
    const marker = yield* Effect.tap(markerOfAll(w), () => w.sql("create temporary table first ()"))
    const before = yield* marker
    assert.isString(before)
    yield* Effect.all([w.sql.bump(1), w.role("user")])
    yield* w.sql("create temporary table scratch (id serial primary key); create temporary view seen as table scratch")
    assert.strictEqual(yield* marker, before)
  })
})

suite("a confirmation", (test) => {
  for (const mayReadLoss of [true, false]) {
    test(`of a role that ${mayReadLoss ? "may" : "may not"} read the last loss sees each drop by hand`, function* () {
      const w = yield* world
      const role = yield* w.role("reader")
      yield* w.sql(`grant select on items to ${role}; grant execute on function ${log}_confirm to ${role}`)
      const one = yield* w.process({ driver: yield* pool(w.port, w.database, mayReadLoss ? {} : { user: role }) })
      // Only one `nextval` in 32 has a transaction id, so the others leave the snapshot as it is.
      for (let drops = 0; drops < 4; drops++) {
        yield* Effect.replicateEffect(one.warm(1), 4)
        yield* w.sql(`select nextval('${log}_last_loss')`)
        assert.isFalse(yield* one.isHit(1))
      }
    })
  }

  test("does not wait for a lock on the last loss", function* () {
    const w = yield* world
    const [one, other] = [yield* w.process(), yield* w.session()]
    yield* Effect.replicateEffect(one.warm(1), 4)
    yield* other(`begin; drop sequence ${log}_last_loss`)
    assert.isFalse(yield* one.isHit(1))
  })

  for (const prepares of [true, false]) {
    test(`that is ${prepares ? "" : "never "}prepared calls no function until a write, and then reads no version`, function* () {
      const w = yield* world
      const [driver, calls] = [yield* pool(w.port, w.database, { max: 1 }), [] as Array<unknown>]
      driver.on("connect", (client) => {
        client.on("notice", ({ message }) => calls.push(message))
        const query = client.query.bind(client)
        const unnamed = (given: string | { text: string }, values: Array<string>) =>
          query(typeof given === "string" ? given : given.text, values)
        if (!prepares) Object.assign(client, { query: unnamed })
      })
      yield* w.inConfirmations("raise notice '%', case when tables is null then 'records' else 'versions' end")
      const one = yield* w.process({ driver })
      const callsOfHit = Effect.gen(function* () {
        yield* passSecond
        calls.length = 0
        assert.isTrue(yield* one.isHit(1))
        return [...calls]
      })
      yield* Effect.replicateEffect(one.warm(1), 12)
      yield* until(Effect.map(callsOfHit, ({ length }) => length === 0))
      yield* w.sql.bump(2)
      assert.deepStrictEqual(yield* callsOfHit, ["records"])
    })
  }
})
