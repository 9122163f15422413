/** Functions, casts and operators count only where a statement can reach them, as those of PostGIS show. */
import { assert } from "@effect/vitest"
import { Catalog } from "../../../src/tables/catalog/Catalog.ts"
import * as Relations from "../../../src/tables/catalog/Relations.ts"
import * as Written from "../../../src/tables/catalog/Written.ts"
import { withPlanning } from "../../support/withLimits.ts"
import { open, rename, suite } from "./support.ts"

const volatile = (signature: string, result: string, value: string) =>
  `create function ${signature} returns ${result} language plpgsql as $$ begin return ${value}; end $$;`

/** `outline` is to `point` what `topogeometry` is to `geometry`. */
const outlines = `create type outline as (layer int, id int);
  ${volatile("spot(outline)", "point", "point(0, 0)")} create cast (outline as point) with function spot(outline) as implicit;
  create function spot(point) returns point language sql immutable as 'select $1';
  create function srid(point) returns int language sql immutable as 'select 1'; ${volatile("srid(outline)", "int", "2")}
  create function near(int, point) returns int language sql immutable as 'select 1'; ${volatile("near(int, outline)", "int", "2")}
  create function scatter(int, int) returns int language sql immutable as 'select 1'; ${volatile("scatter(int)", "int", "2")}
  create type mood as enum ('1'); ${volatile("to_mood(int)", "mood", "'1'")} create cast (int as mood) with function to_mood as implicit;
  create function is_glad(mood) returns bool language sql immutable as 'select true';
  ${volatile("is_same(outline, outline)", "bool", "true")} create operator = (leftarg = outline, rightarg = outline, function = is_same);
  ${volatile("label(outline)", "text", "'a'")} create cast (outline as text) with function label;
  alter table users add at point default point(1, 2), add spot point;
  create domain border as outline; create type region as (name text, borders border[]);
  create table plots (id int primary key, outline outline); create table maps (id int primary key, region region);
  create view drawn as select id, outline as shape from plots;
  create function first_outline() returns outline language sql immutable as 'select null::outline';
  create function parts(out whole int, out part outline) language sql immutable as 'select 1, null::outline';
  create function srid_of(point) returns int language sql stable as 'select srid($1)';
  create function inner_srid(outline) returns int language sql stable as 'select srid($1)';`

const tables = ["users", "todos", "plots", "maps"]

suite("a volatile overload, cast or comparison of a user's type", (test) => {
  test("does not concern a statement without such a value", function* () {
    const t = yield* open(outlines, tables)
    for (const output of [
      "id",
      "id::text",
      "srid(at)",
      "srid(u.at)",
      "public.srid(point(1, 2))",
      "srid('(1,2)'::point)",
      "srid((array[at])[1])",
      "srid_of(at)",
      "near($1, at)",
      "scatter(id, 7)",
      "u.spot",
      "(select s.spot from (select at as spot) s)"
    ])
      yield* t.check(`select name, ${output} from users u where id = $1`, [1], rename(2), rename(1))
  })

  test("refuses each statement that may run it", function* () {
    const t = yield* open(outlines, tables)
    for (const text of [
      "select srid(outline) from plots",
      "select id from plots where outline <@ circle '((0,0),1)'",
      "select shape <-> point(0, 0) from drawn",
      "select srid((region).borders[1]) from maps",
      "select srid(null::border)",
      "select srid(first_outline())",
      "select srid(part) from parts()",
      "select inner_srid('(1,2)')",
      "select srid(row(1, 2))",
      "select srid((1, 2))",
      "select near(1, (id, id)) from users",
      "select srid(s) from (select 1, 2) s",
      "select srid(s.*) from (select 1, 2) as s",
      "with s as (select 1, 2) select srid(s) from s",
      "select s.srid from (select 1, 2) s",
      "select scatter(id) from users",
      "select is_glad(id) from users",
      "select a.id from plots a join plots b using (outline)"
    ])
      assert.strictEqual((yield* t.read(text)).refusal?.reason, "volatile", text)

    const outline = Number(yield* t.sql.value("'outline'::regtype::oid"))
    const [source, text] = [{ ...t.source, typeOf: () => outline }, "select srid(coalesce($1))"]
    const { refusal } = yield* t.log.deriver.begin()([{ source, text, parameters: ["(1,2)"], settings: [] }])
    assert.strictEqual(refusal?.reason, "volatile", "a driver may send a parameter with that type")
  })

  test("counts as soon as a change of the catalog brings such a value", function* () {
    const t = yield* open(outlines, tables)
    const text = "select srid(at) from users where id = 1"
    const read = yield* t.read(text)
    yield* t.alter("alter table users alter at drop default, alter at type outline using null")
    assert.isFalse(yield* read.isKept)
    assert.strictEqual((yield* t.read(text)).refusal?.reason, "volatile")
    yield* t.alter("alter type outline rename to sketch")
    assert.strictEqual((yield* t.read("select srid(null::sketch)")).refusal?.reason, "volatile")
  })

  test("is followed from a trigger of a table that has such a value", function* () {
    const t =
      yield* open(`create type mood as enum ('ok'); alter table users add mood mood; create table moods (mood mood);
      create function keep(mood) returns void language sql as 'insert into moods values ($1)';
      create function keep(int) returns void language sql as '';
      create function on_change() returns trigger language plpgsql as 'begin perform keep(new.state); return new; end';
      alter table todos add state mood; create trigger own after update on todos for each row execute function on_change()`)
    const catalog = new Catalog(JSON.parse(yield* t.source.run(Relations.query, ["[]", "now()"])))
    const written = (text: string) => Array.from(Written.by(catalog, text) ?? [], ({ name }) => name)
    assert.deepStrictEqual(written("update todos set views = 1"), ["todos", "moods"])
    assert.deepStrictEqual(written("update users set name = ''"), ["users"])
  })
})

suite("a table of an extension", (test) => {
  test("is not taken for a column of its name", function* () {
    const t =
      yield* open(`create table state (code text); alter extension plpgsql add table state; alter table todos add state text;
      create function count_of(text) returns int8 language sql stable as 'select count(*) from todos where state = $1';
      create function codes() returns int8 language sql stable as 'select count(*) from todos, state'`)
    yield* t.check("select count_of('done')", [], rename(1), "update todos set state = 'done'")
    assert.strictEqual((yield* t.read("select codes()")).refusal?.reason, "unlisted")
  })
})

suite("an immutable wrapper", (test) => {
  const wrapper = (name: string, value: string, language = "sql") =>
    `create or replace function ${name}(text) returns text language ${language} immutable
      as $$ ${language === "sql" ? `select ${value}` : `begin return ${value}; end`} $$;`

  test("of stable functions that read no table leaves its statement narrowed", function* () {
    const t = yield* open(
      "create extension unaccent; create function inner_one(text) returns text language sql stable as 'select concat($1, 1)'"
    )
    for (const value of [
      "public.unaccent($1)",
      "public.unaccent('public.unaccent'::regdictionary, $1)",
      "concat_ws(' ', $1, 1)",
      "to_char(length($1), '99') || $1",
      "array_to_string(array[$1], ',')",
      "format('%s', to_tsvector('simple', $1)) || $1",
      "extract(month from date '2020-01-01') || $1",
      "inner_one($1)"
    ]) {
      for (const language of ["sql", "plpgsql"]) {
        yield* t.alter(wrapper("plain", value, language))
        const text = "select plain(name) from users where id = $1 and plain(name) <> plain('é')"
        yield* t.check(text, [1], rename(2), rename(1))
      }
    }
  })

  test("of what changes from call to call widens it, since the plan has the first value", function* () {
    const t = yield* open(
      `create function setting(text) returns text language sql stable as 'select current_setting($1)';
      ${wrapper("direct", "current_setting($1)")} ${wrapper("nested", "setting($1)")} ${wrapper("timed", "to_char(now(), $1)")}
      create index on users (name)`
    )
    for (const [call, name] of ["direct", "nested"].flatMap((call) => [
      [call, "Ann"] as const,
      [call, "Bob"] as const
    ])) {
      const text = `select id from users where name = ${call}('app.user')`
      const write = `update users set name = '' where name = '${name}'`
      yield* t.check(text, [], undefined, write, { settings: [["app.user", name]] })
      yield* t.sql(`update users set name = '${name}' where name = ''`)
    }
    assert.isNotEmpty((yield* t.read("select id from users where name = timed('SS')")).whole)
  })

  test("follows the server's settings after a while", function* () {
    yield* withPlanning({ foldedLife: 0 })
    const hour = wrapper("hour", "to_char(to_timestamp(0), $1)")
    const t = yield* open(`${hour} create index on users (name); update users set name = id`, undefined, { max: 1 })
    for (const hours of [1, 2]) {
      yield* t.fresh(`set timezone = ${hours}`)
      const text = "select id from users where name = hour('FMHH24')"
      yield* t.check(text, [], rename(3), rename(hours))
    }
  })
})
