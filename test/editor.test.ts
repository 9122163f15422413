/** What an editor shows for a store: its type, and the help of its constructors and options. */
import { assert, it } from "@effect/vitest"
import ts from "typescript"
import * as Defaults from "../src/cache/options/Defaults.ts"
import { editorOn } from "./support/editor.ts"

const options = `ttl: 60, prefix: "a:", version: 1, inheritTags: true, onDecodeError: "miss", readTimeout: "1 second"`

const program = `
import { Effect, Schema } from "effect"
import { GhostDB } from "./GhostDB.ts"
import * as functions from "./GhostDB.ts"
declare const args: Schema.Codec<readonly [number]>
const load = (_: number) => Effect.succeed("")
const names = GhostDB.store("name", Schema.String, { ${options} })
const nameOf = GhostDB.memoize("name", load, { args, schema: Schema.String, ${options} })
GhostDB.forSchema
functions.forSchema
`

const { file, service } = editorOn(program)

/** What the editor shows for the first `name` that follows the text `after`. */
const hover = (after: string, name: string) => {
  const info = service.getQuickInfoAtPosition(file, program.indexOf(name, program.indexOf(after) + after.length))
  const type = ts.displayPartsToString(info?.displayParts).replace("functions.", "")
  return { type, help: ts.displayPartsToString(info?.documentation) }
}

it("the types of a store and of a memoized function are short", () => {
  assert.strictEqual(
    hover("const load", "names").type,
    "const names: NamedStore<string, string, never, never, Written>"
  )
  assert.match(hover("const names", "nameOf").type, /^const nameOf: Memoized<readonly \[number\], string(, never)*>$/)
})

it.each(["GhostDB.store(", "GhostDB.memoize("])("the help of the options of %s…) gives its own defaults", (call) => {
  const { expiry, name, prefix, ttl, ...defaults }: Record<string, unknown> = {
    ...Defaults.ofNamedStore("name", { ttl: 60 })
  }
  assert.isNotEmpty(defaults)
  for (const [option, value] of Object.entries(defaults))
    assert.include(hover(call, option).help, `Default \`${JSON.stringify(value)}\``, option)
  assert.include(hover(call, "prefix").help, "Default: the name and a colon")
  assert.include(hover(call, "ttl").help, "It is required")
})

it.each(["GhostDB.", "functions."])("the help of %sforSchema begins by naming store", (owner) => {
  const info = service.getQuickInfoAtPosition(file, program.indexOf(`${owner}forSchema`) + owner.length)
  assert.match(ts.displayPartsToString(info?.documentation), /^Prefer .*\{@link (GhostDB\.)?store\b/)
})
