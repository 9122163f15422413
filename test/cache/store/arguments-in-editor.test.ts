/** What an editor says to a cached function whose `args` lack a parameter, and to all others. */
import { beforeAll, describe, expect, it } from "@effect/vitest"
import ts from "typescript"
import { oldest } from "../../../src/core/runtime/EffectInternals.ts"
import { editorOn } from "../../support/editor.ts"

const tuple = (members: string) => `Schema.Tuple(${oldest.startsWith("3") ? members : `[${members}]`})`

const prelude = `
import { Effect, Schema } from "effect"
import { GhostDB } from "./index.js"
import * as Outbox from "./outbox/Outbox.js"
type Count<R = never> = Effect.Effect<number, never, R>
declare const rows: Outbox.Rows
declare const paged: Schema.${oldest.startsWith("3") ? "Schema" : "Codec"}<readonly [number, number?]>
declare const one: (id: number) => Count
declare const two: (id: number, page?: number) => Count
const base = { args: Schema.Number, schema: Schema.Number, ttl: "1 hour", reads: () => [rows] as const } as const
const listed = { ...base, args: ${tuple("Schema.Number")} }
const bare = { ...base, args: ${tuple("")} }
`

const marked = [
  'DEFINE("f", (id, page = 1) => one(id), base)',
  'const count: Count<GhostDB> = DEFINE("f", <R = never>(id: number, first?: Count<R>) => first ?? one(id), listed)(1)',
  'DEFINE("f", two, base)(1)',
  'DEFINE("f", two, listed)(1)',
  'DEFINE("f", (id, page: number = 1) => two(id, page), { ...base, ttl: (value, id) => value + id })',
  'DEFINE("f", (id: number, ...others: Array<string>) => one(id), base)',
  'DEFINE("f", Effect.fn("f")(function* (id: number, page?: number) { return yield* two(id, page) }), base)',
  'const list: (id: number, page?: number) => Count<GhostDB> = DEFINE("f", two, listed)',
  'Effect.forEach([1], DEFINE("f", two, listed))'
]

const unmarked = [
  'const prefixed: typeof DEFINE = (name, f, options) => DEFINE("app-" + name, f, options)',
  'DEFINE("f", (request: void) => one(1), bare)()',
  'const length: Parameters<typeof DEFINE>["length"] = 3',
  'const ttl: Parameters<typeof DEFINE>[2]["ttl"] = 3',
  'const count: Count<GhostDB> = DEFINE("f", one, base)(1)',
  'DEFINE("f", (id) => two(id), listed)(1)',
  'DEFINE("f", () => one(1), listed)(1)',
  'DEFINE("f", (...args) => two(...args), listed)(1)',
  'DEFINE("f", two, { ...base, args: paged })(1, 2)',
  'DEFINE("f", (is) => one(Number(is)), { ...base, args: Schema.Boolean })(true)',
  'DEFINE("f", Effect.fn(function* (id) { return yield* one(id) }), base)(1)',
  'DEFINE("f", JSON.parse(""), base)',
  'DEFINE<readonly [number], readonly [number], number, number, never, number, never, never>("f", one, listed)(1)',
  'const helper = <F extends typeof one>(f: F) => DEFINE("f", f, listed)(1)'
]

const refused = [
  ['DEFINE("f", (id: string) => one(1), base)', "Type 'number' is not assignable to type 'string'"],
  ['DEFINE("f", (id) => Effect.succeed(""), listed)', "Type 'string' is not assignable to type 'number'"],
  ['DEFINE("f", (id: number, page: number) => one(id), base)', "too few arguments"],
  ['DEFINE("f", (id) => one(id), { ...base, ttl: true })', "Type 'true' is not assignable"],
  ['DEFINE("f", two, { ...base, stale: 1 })', "'stale' does not exist"],
  ['DEFINE("f", one, base)("1")', "'string' is not assignable to parameter of type 'number'"]
] as const

const withTypeArguments = 'DEFINE<[number], [number], number, number, never, number, never, never>("f", one, {})'

describe.each(["GhostDB.memoize", "Outbox.query"])("%s", (define) => {
  const blockOf = (statement: string) => `{ ${statement.replaceAll("DEFINE", define)} }\n`
  const program =
    prelude +
    [...marked, ...unmarked, withTypeArguments, ...refused.map(([statement]) => statement)].map(blockOf).join("")
  const { file, service } = editorOn(program)
  let all: ReadonlyArray<ts.Diagnostic>

  beforeAll(() => {
    const deprecations = service.getSuggestionDiagnostics(file).filter(({ reportsDeprecated }) => reportsDeprecated)
    all = [...service.getSemanticDiagnostics(file), ...deprecations]
  })

  const messagesOf = (statement: string) => {
    const from = program.indexOf(blockOf(statement))
    return all
      .filter(({ start = 0 }) => start >= from && start < program.indexOf("\n", from))
      .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, "\n"))
  }

  it.each(marked)("compiles, and is marked: %s", (statement) => {
    expect(messagesOf(statement)).toEqual([expect.stringContaining("is deprecated")])
  })

  it("says why it is marked", () => {
    const { tags = [] } = service.getQuickInfoAtPosition(file, program.indexOf('("f", two') - 1) ?? {}
    expect(ts.displayPartsToString(tags[0]?.text)).toContain("has a parameter that `args` lacks")
  })

  it.each(unmarked)("is not marked: %s", (statement) => {
    expect(messagesOf(statement)).toEqual([])
  })

  it("checks the options of a call with type arguments", () => {
    expect(messagesOf(withTypeArguments)).toEqual([expect.stringContaining("'ttl' is missing")])
  })

  it.each(refused)("has one plain error: %s", (statement, message) => {
    expect(messagesOf(statement)).toEqual([expect.stringContaining(message)])
    expect(messagesOf(statement)[0]).not.toMatch(/overload/i)
  })
})
