/** Every program in `examples` runs, prints what it is there to show, and ends by itself. */
import { execFile } from "node:child_process"
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { promisify } from "node:util"
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { isInstalled } from "./redis/programs.ts"
import { freePort, start, urlOf } from "./redis/servers.ts"
import { environment, printed } from "./support/examples.ts"

const root = join(import.meta.dirname, "..")

/** `greeting.ts` needs nodes, so `with-nodes.ts` runs it. */
const names = readdirSync(join(root, "examples"))
  .filter((file) => file.endsWith(".ts") && file !== "greeting.ts")
  .map((file) => file.replace(/\.ts$/, ""))

/** What a program prints. Rejects unless it ends with 0. */
const outputOf = async (name: string, env: Readonly<Record<string, string>> = {}) => {
  const options = { env: { ...environment, ...env }, timeout: 110_000 }
  const args = ["--conditions=ghostdb-source", join(root, "examples", `${name}.ts`)]
  return (await promisify(execFile)(process.execPath, args, options)).stdout
}

const expectOutput = async (name: string, env?: Readonly<Record<string, string>>) => {
  const output = await outputOf(name, env)
  for (const line of printed[name] ?? []) expect(output).toContain(line)
}

describe("examples", () => {
  it("each have their output listed", () => {
    expect(Object.keys(printed).toSorted()).toEqual(names.toSorted())
  })

  it("use store and memoize", () => {
    const files = readdirSync(join(root, "examples"), { recursive: true, encoding: "utf8" })
    const isOlder = (file: string) => /GhostDB\.forSchema\b/.test(readFileSync(join(root, "examples", file), "utf8"))
    expect(files.filter((file) => file.endsWith(".ts") && isOlder(file))).toEqual([])
  })

  for (const name of names.filter((name) => name !== "redis")) it(name, () => expectOutput(name))

  it("redis asks for its server, and tries no default", async () => {
    await expect(outputOf("redis")).rejects.toThrow(/REDIS_URL/)
  })

  it.live.skipIf(!isInstalled)("redis", () =>
    Effect.gen(function* () {
      const server = yield* Effect.flatMap(freePort, start)
      yield* Effect.promise(() => expectOutput("redis", { REDIS_URL: urlOf(server) }))
      // Without its server, the program would go on without its cache.
      expect(yield* Effect.promise(() => server.client.keys("shop:*tea*"))).not.toEqual([])
    })
  )
})
