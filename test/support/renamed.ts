/** Runs a program of test/fixtures beside a version of Effect or Node.js in which something private has changed. */
import { run } from "./program.ts"

/** Each text is replaced by the other one. */
export type Changes = Readonly<Record<string, string>>

const asModule = (code: string) => `data:text/javascript,${encodeURIComponent(code)}`

/** The bundle of a program has the path of each module in a comment before it. Those of this package stay as they are. */
const hooks = (changes: Changes) => `
  import { writeSync } from "node:fs"
  const change = (module) =>
    Object.entries(${JSON.stringify(changes)}).reduce((code, [from, to]) => {
      if (code.includes(from)) writeSync(1, "changed " + from + "\\n")
      return code.replaceAll(from, to)
    }, module)
  export const load = async (url, context, next) => {
    const loaded = await next(url, context)
    if (!url.startsWith("file:")) return loaded
    const modules = String(loaded.source).split(/^(?=\\/\\/ \\S+\\.[jt]s$)/m)
    const isForeign = (module) => /^\\/\\/ \\S*node_modules/.test(module)
    return { ...loaded, source: modules.map((module) => (isForeign(module) ? change(module) : module)).join("") }
  }`

/** What a program prints in its last line, as JSON. `before` is code that runs first. Throws if a change finds nothing. */
export const runChanged = async (name: string, changes: Changes, before = "", flags: ReadonlyArray<string> = []) => {
  const preload = `import { register } from "node:module"\nregister(${JSON.stringify(asModule(hooks(changes)))})\n${before}`
  const lines = (await run(name, { flags: [...flags, "--no-deprecation", "--import", asModule(preload)] }))
    .trim()
    .split("\n")
  const absent = Object.keys(changes).find((from) => !lines.includes(`changed ${from}`))
  if (absent !== undefined) throw new Error(`no package has ${absent}`)
  return JSON.parse(lines.at(-1) ?? "")
}
