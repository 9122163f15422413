/** What the compiler and the package say to wrong options of `PgCache`. */
import { beforeAll, expect, it } from "@effect/vitest"
import { Cause, Effect, Exit, Layer } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { optionNames } from "../../src/cache/options/checkOptions.ts"
import { type Compiled, compile } from "../support/compiler.ts"
import { ofUser } from "./queries.ts"
import { findName, users } from "./support.ts"

const prelude = `
import { Effect, Layer, Schema } from "effect"
import type { GhostDB } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
const todos = PgCache.table("todos", { id: "integer" })
const find = (id: number) => Effect.succeed(id)
const base = { args: Schema.Number, schema: Schema.Number, ttl: "1 hour" } as const
const options = { ...base, reads: () => [todos.all] as const }
export const count = PgCache.query("count", find, options)
declare const driver: PgCache.Driver
`

const refused = {
  "the layer is missing": ["Effect.runPromise(count(1))", "PgCache"],
  "a query without options gets another argument": [`PgCache.query("q", find)("1")`, "not assignable"],
  "it names no rows": [`PgCache.query("q", find, { ...base, reads: () => [] })`, "Source has 0 element(s)"],
  "an option is a store's": [`PgCache.query("q", find, { ...options, staleFor: "1 hour" })`, "only stores"],
  "such an option was made elsewhere": [
    `const all = { ...options, lock: true }; PgCache.query("q", find, all)`,
    "only stores"
  ],
  "an option is unknown": [`PgCache.query("q", find, { ...options, tll: 1 })`, "'tll' does not exist"],
  "the argument has another type": [`count("1")`, "'string' is not assignable to parameter of type 'number'"],
  "the function takes more arguments": [
    `PgCache.query("q", (a: number, b: number) => find(a + b), options)`,
    "too few arguments"
  ],
  "the result does not fit": [
    `PgCache.query("q", () => Effect.succeed("1"), options)`,
    "'string' is not assignable to type 'number'"
  ],
  "the layer lacks its SQL client": ["const layer: Layer.Layer<PgCache.PgCache> = PgCache.layer([todos])", "SqlClient"],
  "layerShared lacks its servers": [
    "const layer: Layer.Layer<PgCache.PgCache> = PgCache.layerShared([todos], { driver })",
    "GhostDB"
  ]
}

const accepted = {
  "a bound call": "Effect.map(count.bound, (bound): Effect.Effect<number> => bound(1))",
  "inferred arguments": `PgCache.query("q", (id) => find(id), { ...base, reads: (id) => [todos.where({ id })], ttl: (value, id) => value + id })(1)`,
  "two arguments": `PgCache.query("q", (a, b) => find(a + b.length), { ...options, args: Schema.Tuple([Schema.Number, Schema.String]) })(1, "a")`,
  "no argument": `PgCache.query("q", () => find(1), { ...options, args: Schema.Tuple([]) })()`,
  "a generator": `PgCache.query("q", Effect.fn(function* (id: number) { return yield* find(id) }), options)(1)`,
  "all options": `PgCache.query("q", find, { ...options, version: 2, local: true, audit: false })`,
  "a layer on a driver": "Effect.runPromise(Effect.provide(count(1), PgCache.layer([todos], { driver })))",
  "a shared one": "const layer: Layer.Layer<PgCache.PgCache, never, GhostDB> = PgCache.layerShared([todos], { driver })"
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

it.each(Object.entries(refused))("the compiler refuses a program if %s", (_, [statement, message = ""]) => {
  expect(messagesOf(statement)).toEqual([expect.stringContaining(message)])
})

it.each(Object.entries(accepted))("the compiler accepts %s", (_, statement) => {
  expect(messagesOf(statement)).toEqual([])
})

it("the declaration of an exported query names only the public module", () => {
  const declaration = compiled.declarations.get(`${statements.length - 1}.d.ts`)
  expect(declaration).toContain("count: PgCache.Query<readonly [number], number, never, never>")
})

const queryWith = (options: object) => () => PgCache.query("q", findName, { ...ofUser, ...options })

it.each(optionNames().filter((name) => !["ttl", "version", "audit"].includes(name)))(
  "a query refuses the stores' option %s with a reason",
  (name) => expect(queryWith({ [name]: 1 })).toThrow(new RegExp(`PgCache.query of "q".* option ${name}: \\w+`))
)

it.each([
  [{ tll: 1 }, "no option tll"],
  [{ ttl: "soon" }, "soon"],
  [{ reads: [] }, "reads is a function"],
  [{ args: 1 }, "args is the Schema"],
  [{ local: 1 }, "local is true or false"],
  [{ audit: 0.1 }, "audit is true or false"],
  [{ version: "" }, "version is"]
])("a query refuses %o", (options, message) => expect(queryWith(options)).toThrow(message))

it.effect.each([
  [{ maxBytes: 0 }, "maxBytes"],
  [{ maxBytes: "64 MB" }, "maxBytes"],
  [{ timeout: 30 }, "timeout"],
  [{ timeout: "1 milli" }, "timeout"],
  [{ release: "" }, "release"],
  [{ release: 1 }, "release"],
  [{ schema: "" }, "schema"],
  [{ audit: "yes" }, "audit"],
  [{ driver: "postgres://" }, "driver"],
  [{ pollInterval: "1s" }, "pollInterval"]
] as const)("the options %o of a layer are a defect that names them", ([options, name]) =>
  Effect.gen(function* () {
    const exit = yield* Effect.exit(
      Effect.scoped(Layer.build(PgCache.layer([users], options as PgCache.DriverOptions)))
    )
    expect(Exit.isFailure(exit) && String(Cause.squash(exit.cause))).toMatch(new RegExp(`PgCache.layer.*${name}`))
  })
)

it("a migration takes only declared tables, and only the option schema", () => {
  expect(() => PgCache.migration([Outbox.rule({ name: "r", table: "t", tags: () => [] })])).toThrow(
    "what PgCache.table returns"
  )
  expect(() => PgCache.migration([users], { listen: true } as object)).toThrow("no option listen")
  expect(() => PgCache.removal([undefined as never])).toThrow("PgCache.removal")
})
