/** Shrinks a failing program of the cache layer. */
import type { Program } from "./Program.ts"
import { type IsNeeded, Shrinker } from "./Shrinker.ts"

/** The members that a program cannot do without. A member that a trouble may lack is listed if another needs it. */
const needed = new Set([
  "seed",
  "server",
  "kind",
  "stores",
  "clients",
  "layers",
  "steps",
  "troubles",
  "at",
  "client",
  "actions",
  "do",
  "is",
  "store",
  "key",
  "lasts",
  "delay",
  "millis",
  "isReleased"
])

const isPause = (part: object) => "do" in part && part.do === "pause"

const isNeeded: IsNeeded = (path, parent, name) => {
  const isOption = path.length === 2 && path[0] === "stores"
  return Array.isArray(parent)
    ? path[0] === "stores" || (parent.length === 1 && ["clients", "tags", "actions"].includes(path.at(-1) ?? ""))
    : !isOption && (needed.has(name) || name === "tags" || name === "ttl" || (name === "takes" && isPause(parent)))
}

/** The smallest program that was found to fail, within about a thousand runs. */
export const shrink = async (program: Program, fails: (program: Program) => Promise<boolean>): Promise<Program> => {
  const shrinker = new Shrinker(program, fails, 1000)
  // Channels make runs slow, so they are the first to go.
  for (const [at, client] of program.clients.entries()) {
    const { best } = shrinker
    const layers = client.layers.filter((layer) => typeof layer === "string")
    if (layers.length < client.layers.length)
      await shrinker.attempt({ ...best, clients: best.clients.with(at, { ...client, layers }) })
  }
  await shrinker.cutSteps()
  for (let before: Program | undefined; before !== shrinker.best;) {
    before = shrinker.best
    // The parts of an unused store go at once.
    for (const at of program.stores.keys()) {
      const { best } = shrinker
      if (Object.keys(best.stores[at] ?? {}).length > 0)
        await shrinker.attempt({ ...best, stores: best.stores.with(at, {}) })
    }
    await shrinker.cutParts(isNeeded)
  }
  return shrinker.best
}
