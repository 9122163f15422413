import { expect, it } from "@effect/vitest"
import * as Steps from "../../../src/tables/text/Steps.ts"
import * as Tokens from "../../../src/tables/text/Tokens.ts"
import * as WriteDetection from "../../../src/tables/text/WriteDetection.ts"

const shown = (text: string) =>
  Steps.of(text)
    .map((step) => step.control ?? (WriteDetection.mayWrite(step.text, new Set()) ? "write" : "read"))
    .join(" ")

it.each([
  ["BEGIN ISOLATION LEVEL SERIALIZABLE", "begin"],
  ["start transaction read only;", "begin"],
  ["/* trace */ commit -- done", "commit"],
  ["end work", "commit"],
  ["abort", "rollback"],
  ["commit and chain", "commit begin"],
  ["rollback and no chain", "rollback"],
  ["rollback transaction to savepoint a", ""],
  ["savepoint a; release savepoint a", "read read"],
  ["prepare transaction 'a'", "prepare"],
  ["commit prepared 'a'", "commit"],
  ["prepare a as delete from t; execute a", "write write"],
  ["begin; delete from t; commit; -- done", "begin write commit"],
  ["insert into t values ('; begin', 'it''s; begin', E'\\'; begin', \"; begin\")", "write"],
  ["do $$ begin null; begin null; end; end $$; select 1", "write read"],
  ["do $a$ $$; begin $a$ /* ; begin */", "write"],
  ["select $1; select $1", "read read"],
  ["set local role reader; declare c cursor for select 1; fetch c; close c", "read read read read"],
  ["explain select 1; explain analyze delete from t; explain analyze execute a", "read write write"],
  ["copy t to stdout; copy t from stdin; copy (delete from t returning *) to stdout", "read write write"],
  ["/* a /* b; */ c; */ commit /* to */ and /**/ chain", "commit begin"],
  ["rollback /* a */ to a; prepare /* b */ transaction E'c'", "prepare"],
  ["select 'a' as é$b$; begin; select 1 as é$b$", "read begin read"],
  ["create function f(a text = 'x') returns int begin atomic select 1; select case when true then 2 end; end", "write"],
  ["begin; create procedure p() begin /* a */ atomic delete from t; END; commit", "begin write commit"],
  ["create procedure p() begin atomic end; end", "write commit"],
  ["create table t (a text default 'begin atomic'); end", "write commit"],
  ["/* a; b */ select 'c; d'; select 'e\\'; delete from t; --'", "read read write"],
  ["select 'a\\b; c'", "write"],
  ["with a as (select 'delete' from t for update) select 1 from t FOR NO KEY UPDATE", "read"],
  ["with a as (select 1) -- for\nupdate t set key = 1", "write"],
  [" ; -- nothing", ""]
])("%s has the steps: %s", (text, steps) => expect(shown(text)).toBe(steps))

it("parameters go only where their placeholders are, and cannot end their quotes", () => {
  expect(Tokens.inline(`select $2, '$1', "a$1", a$1, $1::text`, ["it's \\ $&", "$1"])).toBe(
    `select E'$1', '$1', "a$1", a$1, E'it''s \\\\ $&'::text`
  )
})

it("a text of megabytes is split too", () => {
  const text = `insert into t values (e'${"a\\';".repeat(500_000)}'); ${" ".repeat(1_000_000)}; commit`
  expect(shown(text)).toBe("write commit")
  expect(shown(`/* ${"a".repeat(30_000_000)} */ select 1; end`)).toBe("read commit")
})
