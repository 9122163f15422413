import { assert, it } from "@effect/vitest"
import * as Parsed from "../../../src/tables/text/Parsed.ts"

it("takes a setting's name and value from the parameters of each call", () => {
  const changesWith = (...parameters: ReadonlyArray<string>) =>
    Parsed.of("select set_config($1, $2, true)").effectsWith(parameters).changes
  assert.deepStrictEqual(changesWith("statement_timeout", "1"), [])
  for (const value of ["ann", "bob"])
    assert.deepStrictEqual(changesWith("app.user", value), [{ _tag: "Set", name: "app.user", value, isLocal: true }])
})

it("keeps a text until others have filled its room, but not for a bulk statement", () => {
  const first = Parsed.of("select 1")
  Parsed.of("select 2".padEnd(Parsed.room - 500))
  assert.strictEqual(Parsed.of("select 1"), first)
  for (let at = 0; at < 20; at++) Parsed.of(`select ${at}`.padEnd(Parsed.room / 20))
  assert.notStrictEqual(Parsed.of("select 1"), first)
})
