import { readFileSync } from "node:fs"
import { join } from "node:path"
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { type DataCommands, GhostDB, GhostDBConfig, type GhostDBService } from "effect-ghostdb"
import * as functions from "effect-ghostdb/GhostDB"
import { commands as definitions } from "../../src/cli/commands/definitions.ts"
import { runHere } from "../cli/support.ts"
import { membersOf, publicDeclarations } from "./public.ts"
import { root } from "./snippets.ts"

/** The headings under which the reference lists exports. */
const categories = [
  "service",
  "commands",
  "caching",
  "outages",
  "administration",
  "layers",
  "constructors",
  "options",
  "models",
  "errors",
  "types",
  "functions",
  "combining",
  "reading",
  "metrics",
  "constants",
  "symbols"
]

const pageOf = (name: string) => readFileSync(join(root, "examples/guide", `${name}.md`), "utf8")

/** The commands on a key. The compiler asks for those that are new, here and below. */
const onKeys: Readonly<Record<keyof DataCommands, true>> = { get: true, put: true, add: true, delete: true }

it("each command is a static of GhostDB and a function of its module, and on the page of commands", () => {
  const statics: Readonly<Record<keyof GhostDBService, unknown>> = GhostDB
  const ofModule: Readonly<Record<keyof GhostDBService, unknown>> = functions
  const commands: Readonly<Record<Exclude<keyof GhostDBService, keyof DataCommands>, true>> = {
    flush: true,
    ping: true,
    nodeSize: true,
    leader: true,
    getSnitchMetrics: true,
    getWatchdogMetrics: true,
    topology: true,
    ring: true
  }
  const page = pageOf("client")
  for (const name of Object.keys({ ...onKeys, ...commands })) {
    assert.property(statics, name)
    assert.property(ofModule, name)
    assert.match(page, new RegExp(`^\\| .*\`${name}\\b`, "m"))
  }
})

it.effect("each command of `ghostdb` is in its help, its completions and its page", () =>
  Effect.gen(function* () {
    const help = yield* runHere(["help"])
    const completions = yield* runHere(["--completions", "sh"])
    for (const name of [...Object.keys(onKeys), ...definitions.map(({ name }) => name)]) {
      assert.match(help.stdout, new RegExp(`^ +${name}\\b`, "m"))
      assert.match(completions.stdout, new RegExp(`\\b${name}\\b`))
      assert.match(pageOf("command"), new RegExp(`^\\| \`${name}\\b`, "m"))
    }
  })
)

it("the page of options has a row for each option of the client", () => {
  const page = pageOf("options")
  const missing = Object.keys(GhostDBConfig.defaults).filter((name) => !page.includes(`\n| \`${name}\` `))
  assert.deepStrictEqual(missing, [])
})

it("the page of options has a row for each option of a store", () => {
  const types = readFileSync(join(root, "src/cache/options/StoreOptions.ts"), "utf8")
  const names = [...types.matchAll(/^export interface (?:StoreKey|Freshness|ExactFreshness)Options<.*?^}/gms)].flatMap(
    ([members]) => [...members.matchAll(/^ {2}readonly (\w+)\?/gm)].map(([, name]) => name)
  )
  assert.includeMembers(names, ["prefix", "ttl", "staleFor"])
  assert.deepStrictEqual(
    names.filter((name) => !pageOf("options").includes(`\n| \`${name}\` `)),
    []
  )
})

it.effect("the page of the node names each option of `ghostdb serve`", () =>
  Effect.map(runHere(["serve", "--help"]), ({ stdout }) => {
    const flags = [...stdout.matchAll(/^ {2}(--[a-z-]+)/gm)].map(([, flag]) => flag)
    const ofEachCommand = ["--log-level", "--wizard"]
    assert.deepStrictEqual(
      flags.filter((flag) => !pageOf("running-nodes").includes(`\`${flag}\``)),
      ofEachCommand
    )
  })
)

describe("the reference", () => {
  const declarations = publicDeclarations()
  const without = (has: (one: (typeof declarations)[number]) => boolean) =>
    declarations.filter((one) => !has(one)).map(({ file, name }) => `${file}: ${name}`)

  it("covers everything public", () => {
    const names = declarations.map(({ name }) => name)
    assert.includeMembers(names, ["GhostDB", "GhostDBLive", "GhostDBTest", "layerConfig", "NoMoreServers", "lookup"])
    assert.notInclude(names, "tag")
  })

  it("describes each export", () => {
    assert.deepStrictEqual(
      without(({ tags, text }) => text !== "" || tags.includes("see")),
      []
    )
  })

  it.each(["StoreOf", "CachedFunction"])("has an example for each method of %s, which uses that method", (type) => {
    const members = declarations.filter(({ name }) => name === type).flatMap(membersOf)
    assert.isNotEmpty(members)
    const lacking = members.filter(
      ({ example, name }) => example === undefined || (name !== undefined && !new RegExp(`\\.${name}\\b`).test(example))
    )
    assert.deepStrictEqual(lacking, [])
  })

  it("has each export under a heading, with the version that introduced it", () => {
    assert.deepStrictEqual(
      without(({ tags }) => tags.includes("since")),
      []
    )
    assert.deepStrictEqual(
      without(({ category }) => categories.includes(category)),
      []
    )
  })
})
