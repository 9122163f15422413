/** Shrinks a failing program of the outbox. */
import { type IsNeeded, Shrinker } from "../Shrinker.ts"
import type { Program } from "./Program.ts"

/** The members that a program cannot do without. A process's `pollInterval` stays, since the default makes runs slow. */
const needed = new Set(
  "seed server kind stores sources processes pollInterval steps troubles at actions do process store keys table id is lasts node isCluster".split(
    " "
  )
)

const isNeeded: IsNeeded = (path, parent, name) => {
  if (!Array.isArray(parent)) return needed.has(name)
  // Actions name a store by its place, so only the last one can go.
  if (path.join() === "stores") return Number(name) < parent.length - 1
  return parent.length === 1 && !["steps", "troubles"].includes(path.join())
}

/** The smallest program that was found to fail, within 300 runs. */
export const shrink = async (program: Program, fails: (program: Program) => Promise<boolean>): Promise<Program> => {
  const shrinker = new Shrinker(program, fails, 300)
  await shrinker.cutSteps()
  for (let before: Program | undefined; before !== shrinker.best;) {
    before = shrinker.best
    await shrinker.cutParts(isNeeded)
  }
  return shrinker.best
}
