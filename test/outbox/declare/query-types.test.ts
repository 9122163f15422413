/** What the compiler says to the slips that leave old values in a store, if they are made with `Outbox.query`. */
import { beforeAll, expect, it } from "@effect/vitest"
import { type Compiled, compile } from "../../support/compiler.ts"

const prelude = `
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
const todos = Outbox.table("todos", { id: "integer" })
const find = (id: number) => Effect.succeed(id)
const base = { args: Schema.Number, schema: Schema.Number, ttl: "1 hour" } as const
const options = { ...base, reads: () => [todos.all] as const }
export const count = Outbox.query("count", find, options)
const Model = Schema.Struct({ days: Schema.Array(Schema.NullOr(Schema.Union([Schema.DateFromString, Schema.Date]))) })
`

const withReads = (reads: string) => `Outbox.query("q", find, { ...base, reads: ${reads} })`
const noRows = "is not assignable to type 'readonly [Rows, ...Rows[]]'"

const refused = {
  "the declaration is forgotten": [`Outbox.query("q", find, base)`, "Property 'reads' is missing"],
  "it is outside the load": [
    `Effect.andThen(Outbox.reads(todos.all), Outbox.query("q", find, base)(1))`,
    "Property 'reads' is missing"
  ],
  "it is not yielded": [withReads("(id) => { Outbox.reads(todos.where({ id })) }"), noRows],
  "it is awaited": [withReads("async (id) => { await Outbox.reads(todos.where({ id })) }"), "Promise<void>"],
  "it is under an inner runPromise": [withReads("() => Effect.runPromise(Outbox.reads(todos.all))"), "Promise<void>"],
  "a get comes before a put": ["count.get(1)", "Property 'get' does not exist"],
  "a put follows a write": ["count.put(1, 2)", "Property 'put' does not exist"],
  "a key is removed": ["count.delete(1)", "Property 'delete' does not exist"],
  "no rows are named": [withReads("() => []"), "Source has 0 element(s) but target requires 1"],
  "a table stands for its rows": [withReads("() => [todos]"), "'Rows'"],
  "the argument has another type": [`count("1")`, "'string' is not assignable to parameter of type 'number'"],
  "the function takes another type": [
    `Outbox.query("q", (id: string) => find(id.length), options)`,
    "'number' is not assignable to type 'string'"
  ],
  "the function takes more arguments": [
    `Outbox.query("q", (a: number, b: number) => find(a + b), options)`,
    "too few arguments"
  ],
  "the result does not fit": [
    `Outbox.query("q", () => Effect.succeed("1"), options)`,
    "'string' is not assignable to type 'number'"
  ],
  "a local query has a lock": [
    `Outbox.query("q", find, { ...options, local: true, lock: true })`,
    "lock cannot be combined with local"
  ]
}

const accepted = {
  "a call": "const one: Effect.Effect<number, never, GhostDB> = count(1)",
  "a bound call": "Effect.map(count.bound, (bound): Effect.Effect<number> => bound(1))",
  "inferred arguments": `Outbox.query("q", (id) => find(id), { ...base, reads: (id) => [todos.where({ id })], local: true })(1)`,
  "a list": `Outbox.query("q", (id) => find(id.length), { ...base, args: Schema.Array(Schema.Number), reads: (id) => [todos.where({ id })] })([1])`,
  "a union": `Outbox.query("q", (id) => find(id ?? 0), { ...options, args: Schema.NullOr(Schema.Number) })(null)`,
  "two arguments": `Outbox.query("q", (a, b) => find(a + b.length), { ...base, args: Schema.Tuple([Schema.Number, Schema.String]), reads: (id) => [todos.where({ id })] })(1, "a")`,
  "no argument": `Outbox.query("q", () => find(1), { ...options, args: Schema.Tuple([]) })()`,
  "a generator": `Outbox.query("q", Effect.fn(function* (id: number) { return yield* find(id) }), options)(1)`,
  "a shared query with a lock": `Outbox.query("q", find, { ...options, lock: true, version: 2 })`,
  "dates that may be texts": `Outbox.query("q", () => Effect.succeed({ days: [new Date()] }), { ...options, schema: Model })`,
  "such dates in a store": `GhostDB.store("s", Model, { ttl: "1 hour" })`
}

const statements = [...Object.values(refused).map(([statement]) => statement), ...Object.values(accepted)]
let compiled: Compiled

beforeAll(async () => {
  const modules = new Map(statements.map((statement, at) => [`${at}.ts`, prelude + statement]))
  compiled = await compile(modules, {
    options: { noUnusedLocals: false, noEmit: false, declaration: true, emitDeclarationOnly: true }
  })
})

const messagesOf = (statement: string | undefined) =>
  (compiled.problems.get(`${statements.indexOf(statement)}.ts`) ?? []).map(({ message }) => message)

it.each(Object.entries(refused))("the compiler refuses a query if %s", (_, [statement, message = ""]) => {
  expect(messagesOf(statement)).toEqual([expect.stringContaining(message)])
})

it.each(Object.entries(accepted))("the compiler accepts %s", (_, statement) => {
  expect(messagesOf(statement)).toEqual([])
})

it("the declaration of an exported query names no module that its own may not have imported", () => {
  const declaration = compiled.declarations.get(`${statements.length - 1}.d.ts`)
  expect(declaration).toContain("count: Outbox.Query<readonly [number], number, never, never>")
})
