/** The recipe for a development server leaves one layer running, on the Vite that vitest brings. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect, Layer } from "effect"
import { describe, expect, it, onTestFinished, vi } from "vitest"
import { createViteServer, type Vite } from "vitest/node"
import { programWith, root } from "./snippets.ts"

const recipe = programWith("examples/recipes/development-server.ts", "appRuntime")
  .code.replace(/^import .* "effect-ghostdb"$/m, "")
  .replace(/^const Live = .*/m, 'import { Live } from "./live.ts"')

const liveNamed = (name: string) => `export const Live = globalThis.layerNamed("${name}")`
const entry = 'export { runtime } from "./runtime.ts"'

const loaders = {
  ssrLoadModule: (server: Vite.ViteDevServer) => server.ssrLoadModule("/entry.ts"),
  "the module runner": (server: Vite.ViteDevServer) =>
    (server.environments.ssr as Vite.RunnableDevEnvironment).runner.import("/entry.ts")
}

describe.each(Object.entries(loaders))("with %s", (_, load) => {
  const start = async (runtime: string) => {
    const open = new Set<{ readonly name: string }>()
    vi.stubGlobal("appRuntime", undefined)
    vi.stubGlobal("layerNamed", (name: string) => {
      const layer = { name }
      const opening = Effect.acquireRelease(
        Effect.sync(() => open.add(layer)),
        () => Effect.sync(() => open.delete(layer))
      )
      return Layer.effectDiscard(opening)
    })
    const folder = mkdtempSync(join(root, "build", "reloads-"))
    const server = await createViteServer({
      root: folder,
      configFile: false,
      logLevel: "silent",
      server: { middlewareMode: true, ws: false, watch: null },
      optimizeDeps: { noDiscovery: true }
    })
    onTestFinished(async () => {
      await server.close()
      vi.unstubAllGlobals()
      rmSync(folder, { recursive: true })
    })
    /** Tells Vite of the change as its watcher does, so that the test need not wait for that. */
    const save = (file: string, code: string) => {
      writeFileSync(join(folder, file), code)
      server.environments.ssr.moduleGraph.onFileChange(join(folder, file))
    }
    /** Serves a request, and gives the names of the layers that are open then. */
    const request = async () => {
      await (await load(server)).runtime.runPromise(Effect.void)
      return [...open].map(({ name }) => name)
    }
    save("live.ts", liveNamed("first"))
    save("runtime.ts", runtime)
    save("entry.ts", entry)
    expect(await request()).toEqual(["first"])
    return { save, request }
  }

  it("only the newest layer runs after each save, also after one with an error", async () => {
    const { request, save } = await start(recipe)
    const files = { "live.ts": liveNamed("second"), "runtime.ts": recipe, "entry.ts": entry }
    for (const [file, code] of Object.entries(files)) {
      save(file, code)
      expect(await request()).toEqual(["second"])
      for (const mistake of ["const (", 'throw new Error("a mistake")']) {
        save(file, `${code}\n${mistake}`)
        await expect(request()).rejects.toThrow()
        save(file, code)
        expect(await request()).toEqual(["second"])
      }
    }
  })

  it("layers pile up without the recipe's last line", async () => {
    const { request, save } = await start(recipe.replace(/^await previous.*/m, ""))
    save("live.ts", liveNamed("second"))
    expect(await request()).toEqual(["first", "second"])
  })
})
