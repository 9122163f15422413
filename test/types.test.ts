/**
 * What the compiler tells users of the package. It is in one file, and mostly in one program, since most of the work
 * is reading the declarations of packages.
 */
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { assert, beforeAll, describe, it } from "@effect/vitest"
import { assertMatch, deepStrictEqual } from "@effect/vitest/utils"
import ts from "typescript"
import { type Compiled, compile, type Problem, root } from "./support/compiler.ts"
import { entries, neutral, sourceOf } from "./support/entries.ts"

const typeTests = readdirSync(join(root, "test"), { recursive: true, encoding: "utf8" })
  .filter((file) => file.endsWith(".test-d.ts"))
  .sort()

/** A module of an app that exports its stores, and values derived from them. */
const stores = "test/fixtures/exported-stores"

/** The same for tables, queries and layers of `PgCache`. */
const queries = "test/fixtures/exported-queries"

const prelude = `
import { GhostDB } from "effect-ghostdb"
interface Loose { readonly a: string; readonly b: number | undefined }
interface Person { readonly name: string; readonly email?: string; readonly tags: ReadonlyArray<string> }
interface Open { readonly b?: number | undefined }
declare class Account { constructor(balance: number); readonly balance: number; isEmpty(): boolean }
`

const refused = [
  [`GhostDB.put("k", undefined)`, "value can be undefined, which JSON cannot hold"],
  [`GhostDB.add("k", undefined)`, "value can be undefined, which JSON cannot hold"],
  [`GhostDB.put("k", 1n)`, "value is a bigint, which JSON cannot hold"],
  [`GhostDB.put("k", Symbol())`, "value is a symbol, which JSON cannot hold"],
  [`GhostDB.put("k", () => 1)`, "value is a function, which JSON cannot hold"],
  [`GhostDB.put("k", new Date())`, "value is a Date, which JSON cannot hold: GhostDB.store encodes it"],
  [`GhostDB.put("k", new Map([["a", 1]]))`, "value is a Map or Set, which JSON cannot hold: GhostDB.store encodes it"],
  [`GhostDB.put("k", Promise.resolve(1))`, "value must be run first: it is not a value yet"],
  [
    `GhostDB.put("k", {} as { readonly at: ReadonlyArray<{ readonly day: Date }> })`,
    "value.at[].day is a Date, which JSON cannot hold: GhostDB.store encodes it"
  ],
  [`GhostDB.put("k", new Account(1))`, "value.isEmpty is a function, which JSON cannot hold"],
  [`GhostDB.put("k", {} as Loose)`, "value.b can be undefined, which JSON cannot hold"]
] as const

const unknown = `GhostDB.put("k", {} as unknown)`

const withoutTtl = [
  `import { Schema } from "effect"; GhostDB.store("name", Schema.String, {})`,
  `import { Schema } from "effect"; GhostDB.store("name", Schema.String, { staleFor: "1 hour" })`
]

const withStoreOption = `import { Effect, Schema } from "effect"; import * as PgCache from "effect-ghostdb/PgCache"
PgCache.query("name", (id: number) => Effect.succeed(id), {
  args: Schema.Number, schema: Schema.Number, ttl: "1 hour", reads: () => [PgCache.table("todos").all], staleFor: "1 hour"
})`

const accepted = [
  `GhostDB.put("k", {} as Person)`,
  `GhostDB.put("k", [{} as Person])`,
  `GhostDB.put("k", { name: "a", tags: [] } satisfies Person)`
]

/** The statements as modules, each after the prelude. */
const modulesOf = (statements: ReadonlyArray<string>): ReadonlyMap<string, string> =>
  new Map(statements.map((statement, at) => [`statement-${at}.ts`, prelude + statement]))

const statements = [...refused.map(([statement]) => statement), unknown, ...accepted, ...withoutTtl, withStoreOption]

/** Everything that is compiled with the project's own options. */
let compiled: Compiled

beforeAll(async () => {
  compiled = await compile(modulesOf(statements), {
    files: [
      `${stores}.ts`,
      `${queries}.ts`,
      ...typeTests.map((file) => `test/${file}`),
      ...entries.map(({ source }) => source)
    ],
    // Users may write any TypeScript, such as enums.
    options: { erasableSyntaxOnly: false, noEmit: false, declaration: true, emitDeclarationOnly: true }
  })
})

const show = ({ line, message }: Problem): string => `line ${line}: ${message}`

/** The tests of a file, each with the line on which it begins. */
const testsIn = (file: string): ReadonlyArray<{ readonly name: string; readonly line: number }> => {
  let group = ""
  return readFileSync(file, "utf8")
    .split("\n")
    .flatMap((text, at) => {
      const [, kind, name = ""] = /^ *(describe|it)\("(.*)", \(\) => \{$/.exec(text) ?? []
      if (kind === "describe") group = name
      return kind === "it" ? [{ name: `${group} > ${name}`, line: at + 1 }] : []
    })
}

for (const file of typeTests) {
  describe(file, () => {
    const tests = testsIn(join(root, "test", file))
    const problemsBetween = (from: number, to: number) =>
      (compiled.problems.get(`test/${file}`) ?? []).filter(({ line }) => from <= line && line < to).map(show)

    for (const [at, { line, name }] of tests.entries()) {
      it(name, () => {
        deepStrictEqual(problemsBetween(line, tests[at + 1]?.line ?? Number.POSITIVE_INFINITY), [])
      })
    }

    it("compiles before its tests", () => {
      deepStrictEqual(problemsBetween(0, tests[0]?.line ?? 0), [])
      assert.isNotEmpty(tests)
    })
  })
}

describe("declarations", () => {
  it("of a module that exports stores name only public types", () => {
    deepStrictEqual((compiled.problems.get(`${stores}.ts`) ?? []).map(show), [])
    const written = compiled.declarations.get(`${stores}.d.ts`) ?? ""
    assert.match(written, /export declare const users: import\("effect-ghostdb"\)\.Store<User, /)
    assert.notMatch(written, /import\("(?!effect-ghostdb"|effect\/|effect")/)
  })

  it("of a module that exports queries name only public types", () => {
    deepStrictEqual((compiled.problems.get(`${queries}.ts`) ?? []).map(show), [])
    const written = compiled.declarations.get(`${queries}.d.ts`) ?? ""
    assert.match(written, /export declare const titlesOf: PgCache\.Query</)
    assert.notMatch(written, /import\("(?!effect-ghostdb["/]|@?effect\/|effect")/)
  })

  /** The declarations that an importer of `source` reads. */
  const readBy = (source: string): ReadonlyMap<string, string> => {
    const read = new Map<string, string>()
    const visit = (file: string): void => {
      const text = compiled.declarations.get(file)
      if (text === undefined || read.has(file)) return
      read.set(file, text)
      for (const [, name = ""] of text.matchAll(/(?:from |import\()"(\.[^"]+)\.[jt]s"/g))
        visit(join(file, "..", `${name}.d.ts`))
    }
    visit(source.replace(/\.ts$/, ".d.ts"))
    return read
  }

  it("of the platform-neutral entry points need no types of Node.js", () => {
    for (const name of neutral) {
      const read = readBy(sourceOf(name))
      assert.isNotEmpty([...read])
      for (const [file, text] of read) assert.notMatch(text, /\bBuffer\b|\bNodeJS\b|"node:/, file)
    }
  })

  it("accept an explicit undefined for each optional member, as exactOptionalPropertyTypes requires", () => {
    const files = new Map(entries.flatMap(({ source }) => [...readBy(source)]))
    const optional = Array.from(files, ([file, text]) => optionalMembers(file, text)).flat()
    assert.isAbove(optional.length, 100)
    deepStrictEqual(
      optional.flatMap(({ acceptsUndefined, name }) => (acceptsUndefined || notOptions.has(name) ? [] : [name])),
      []
    )
  })
})

/** Optional members that users read, or get as arguments of their own functions. */
const notOptions = new Set([
  "src/client/discovery/Lines.d.ts line",
  "src/client/discovery/Lines.d.ts text",
  "src/client/transport/Transport.d.ts urgent"
])

/** The optional members in a file of declarations, and whether their types say that they may be undefined. */
const optionalMembers = (file: string, text: string) => {
  const found: Array<{ readonly name: string; readonly acceptsUndefined: boolean }> = []
  /** `parameters` are the type parameters around the node that may be undefined. */
  const visit = (node: ts.Node, parameters: ReadonlySet<string>): void => {
    // Errors and metrics, whose members are data and not options.
    if (ts.isVariableDeclaration(node) && node.name.getText().endsWith("_base")) return
    const own = ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node) ? (node.typeParameters ?? []) : []
    const inner = new Set([
      ...parameters,
      ...own
        .filter(({ constraint }) => constraint !== undefined && saysUndefined(constraint))
        .map(({ name }) => name.text)
    ])
    if (ts.isPropertySignature(node) && node.questionToken !== undefined && node.type !== undefined) {
      const acceptsUndefined = saysUndefined(node.type) || inner.has(node.type.getText())
      found.push({ name: `${file} ${node.name.getText()}`, acceptsUndefined })
    }
    ts.forEachChild(node, (child) => visit(child, inner))
  }
  visit(ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true), new Set())
  return found
}

const saysUndefined = (type: ts.TypeNode): boolean =>
  type.kind === ts.SyntaxKind.UndefinedKeyword || (ts.isUnionTypeNode(type) && type.types.some(saysUndefined))

describe("compiler errors", () => {
  /** The errors of each statement, with their details; empty if there are none. */
  const verdicts = ({ problems }: Compiled, statements: ReadonlyArray<string>): ReadonlyMap<string, string> =>
    new Map(
      [...modulesOf(statements).keys()].map((file, at) => [
        statements[at] ?? "",
        (problems.get(file) ?? [])
          .map(({ message }) => message)
          // declarations of the prelude that a statement does not use
          .filter((message) => !/is declared but (its value is )?never used|its value is never read/.test(message))
          .join("\n\n")
      ])
    )

  it("a value that JSON cannot hold is refused in one sentence that names the part", () => {
    const said = verdicts(compiled, statements)
    for (const [statement, expected] of refused) {
      const [first = "", ...details] = said.get(statement)?.split("\n") ?? []
      assert.include(first, "is not assignable to parameter of type")
      assert.include(first, `NotJson<"${expected}">`)
      assert.isBelow(first.length, 220, statement)
      assert.isBelow(details.length, 12, statement)
    }
  })

  it("a store without a ttl is refused by a short message that names it", () => {
    for (const statement of withoutTtl) {
      const said = verdicts(compiled, statements).get(statement) ?? ""
      assert.include(said, "Property 'ttl' is missing")
      assert.isBelow(said.length, 450)
    }
  })

  it("a query of PgCache with an option of stores is refused with the reason", () => {
    assert.include(verdicts(compiled, statements).get(withStoreOption), "only stores and Outbox.query have this option")
  })

  it("an unknown value is refused as not being Json", () => {
    assertMatch(
      verdicts(compiled, statements).get(unknown) ?? "",
      /^Argument of type 'unknown' is not assignable to parameter of type 'Json'/
    )
  })

  it("optional members are accepted without exactOptionalPropertyTypes too", async () => {
    const said = verdicts(compiled, statements)
    for (const statement of accepted) assert.strictEqual(said.get(statement), "", statement)
    // if the compiler cannot distinguish an absent member from an undefined one, it accepts it
    const loose = [...accepted, `GhostDB.put("k", {} as Open)`]
    deepStrictEqual(
      [
        ...verdicts(await compile(modulesOf(loose), { options: { exactOptionalPropertyTypes: false } }), loose).values()
      ],
      loose.map(() => "")
    )
  })
})
