/** What a `DO` block is taken to leave behind in its session. */
import { assert, describe, it } from "@effect/vitest"
import * as Setters from "../../src/tables/text/Setters.ts"

const namesOf = (block: string) =>
  Setters.ofStatement(block, () => []).flatMap((change) =>
    change._tag === "Set" || change._tag === "Temporary" ? change.name : []
  )

const cases: ReadonlyArray<readonly [code: string, names: ReadonlyArray<string>]> = [
  ["set app.u = 2", ["app.u"]],
  ["if true then /* ; */ SET ROLE ann; end if", ["role"]],
  ["perform set_config('app.u', '2', false)", ["app.u"]],
  ["if set_config('app.u', '2', false) > '' then drop table t; end if", ["app.u"]],
  ["perform set_config(lower(name), '2', false)", ["a setting"]],
  ["execute format('set role %I', name)", ["role"]],
  ["command := 'set app.u = ' || id; execute command", ["app.u"]],
  ["execute 'select set_config(''app.u'', $1, false)' using id", ["app.u"]],
  ["create temp table mine (id int)", ["mine"]],
  ["set role ann; if true then null; reset role; end if", ["role"]],
  ["set role ann; if true then return; end if; reset role", ["role"]],
  ["reset role; set role ann", ["role"]],
  ["set role ann; create table t (); reset role", []],
  ["execute format('grant execute on function %s to ann', 'set_config(text, text, boolean)')", []],
  ["set local role ann; execute format('set local %I = 1', name)", []],
  ["perform set_config('app.u', lower(name), true); set lock_timeout = 1", []],
  ["update t set role = 1; select 1 into temp from t; raise notice 'set role ann'", []],
  ["execute 'update t ' || 'set role = 1'; alter role ann set search_path = b", []],
  ["execute 'create function f() returns text as $f$ select set_config(''role'', ''a'', false) $f$'", []]
]

describe("a DO block", () => {
  it.each(cases)("with %s changes %j", (code, names) => {
    assert.deepStrictEqual(namesOf(`do $$ begin ${code}; end $$`), names)
    assert.deepStrictEqual(namesOf(`DO LANGUAGE plpgsql 'begin ${code.replaceAll("'", "''")}; end'`), names)
  })
})
