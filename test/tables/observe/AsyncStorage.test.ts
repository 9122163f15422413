/** The hook on `AsyncLocalStorage`, in processes of their own, since it stays. */
import { execFile } from "node:child_process"
import { readdirSync } from "node:fs"
import { promisify } from "node:util"
import { describe, expect, it } from "vitest"

/** Runs a module, and gives what it prints as JSON. */
const run = async (code: string): Promise<unknown> => {
  const program = `import { AsyncLocalStorage } from "node:async_hooks"
    const { prototype } = AsyncLocalStorage
    const original = prototype.getStore
    const print = (value) => console.log(JSON.stringify(value))
    ${code}`
  const args = ["--conditions=ghostdb-source", "--input-type=module", "--eval", program]
  return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout)
}

const others = readdirSync(new URL("../../../src/entry", import.meta.url))
  .filter((file) => file.endsWith(".ts") && file !== "PgCache.ts")
  .map((file) => `effect-ghostdb/${file.slice(0, -3)}`)

describe("the hook on getStore", () => {
  it("comes with the module PgCache, and with no other", async () => {
    const imports = ["effect-ghostdb", ...others].map((name) => `await import("${name}")`)
    expect(others).toContain("effect-ghostdb/Outbox")
    const code = `${imports.join("\n")}
      const before = prototype.getStore === original
      await import("effect-ghostdb/PgCache")
      print([before, prototype.getStore === original])`
    expect(await run(code)).toEqual([true, false])
  })

  it("passes arguments on, is shared by copies, and returns after another library has replaced it", async () => {
    const code = `prototype.getStore = function (...args) { return args[0] ?? original.call(this) }
      const source = import.meta.resolve("effect-ghostdb/PgCache").replace("entry/PgCache", "tables/observe/AsyncStorage")
      const [one, copy] = [await import(source), await import(source + "?copy")]
      one.hook()
      const first = prototype.getStore
      copy.hook()
      const storage = new AsyncLocalStorage({ defaultValue: "default" })
      const found = [prototype.getStore === first, storage.getStore("given"), storage.getStore(), Object.keys(storage)]
      prototype.getStore = original
      print([...found, one.hook(), prototype.getStore === original])`
    expect(await run(code)).toEqual([true, "given", "default", [], true, false])
  })
})
