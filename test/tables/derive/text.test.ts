/** What is read from a statement's text, without PostgreSQL. */
import { assert, it } from "@effect/vitest"
import * as ParameterTypes from "../../../src/tables/text/ParameterTypes.ts"
import * as Shape from "../../../src/tables/text/Shape.ts"
import * as Words from "../../../src/tables/text/Words.ts"

it.each([
  ["a = $2 and b = $1 and c = $2", "a = $1001 and b = $1002 and c = $1001", "1,1 0,0"],
  ["a in ($1)", "a in ($1001, $1002)", "0,0 0,0"],
  ['"a"IN($1,$2, $3) or b = $4', '"a"IN($1001, $1002) or b = $1003', "0,2 0,2 3,3"],
  ["a in ($1, 7)", "a in ($1001, 7)", "0,0"],
  ["a in ($1, $2) group by a in ($1, $2)", "a in ($1001, $1002) group by a in ($1001, $1002)", "0,0 1,1"],
  ["min($1, $2), ' in ($3)' /* in ( */ $3)", "min($1001, $1002), ' in ($3)'   $1003)", "0,0 1,1 2,2"],
  ["'/* a */'-- $2\n'b'/* /* c */ */= $1", "'/* a */'\n'b' = $1001", "0,0"]
])("the shape of %s", (text, shape, slots) => {
  const made = Shape.of(text)
  assert.deepStrictEqual([made.text, made.slots.join(" ")], [shape, slots])
})

it("words are found around comments and strings, as PostgreSQL spells them", () => {
  const long = "ä".repeat(40)
  const { words } = Words.of(`S./* a */"F""x" -- b\n ('c', $q$ d $q$), (1).e, ${long}`)
  assert.deepStrictEqual(
    words.map(({ isCall, qualifier, text }) => ({ text, qualifier, isCall })),
    [
      { text: "s", qualifier: undefined, isCall: false },
      { text: 'f"x', qualifier: "s", isCall: true },
      { text: "e", qualifier: ")", isCall: false },
      { text: long.slice(0, 31), qualifier: undefined, isCall: false }
    ]
  )
})

it("a string of megabytes does not overflow the stack", () => {
  const text = `select '${"x".repeat(10_000_000)}', $1`
  assert.deepStrictEqual([Words.of(text).words.length, Shape.of(text).slots.length], [1, 1])
})

it("a parameter has the type with which its driver sends it", () => {
  const values = [1, 2 ** 31, 0.5, 1n, true, "1", null, new Date(0), [null, 1], ["a"]]
  assert.deepStrictEqual(values.map(ParameterTypes.ofEffectSql), [23, 20, 701, 20, 16, 0, 0, 1184, 1007, 0])
  assert.deepStrictEqual(values.map(ParameterTypes.ofPostgresJs), [0, 0, 0, 20, 16, 0, 0, 1184, 0, 0])
})
