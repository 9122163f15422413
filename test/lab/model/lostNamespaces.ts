/** Callers who have lost their namespace, as the body of a streamed response has. */
import { Effect, Exit } from "effect"
import type { Lost, Program } from "./Program.ts"
import type { Act, Scene } from "./Scene.ts"
import { placeholder } from "./stores.ts"

export const hasTenants = ({ steps }: Program): boolean =>
  steps.some(({ leavesNamespace, namespace }) => namespace !== undefined || leavesNamespace)

/** Gives a value that no other caller may get. The history lacks it, so the judges of other reads would object. */
const own = (key: number) => ({ ...placeholder(key), id: -2 })

/** R17: in a process with tenants, a read outside any namespace gets a written value or its own load's. */
export const lost = ({ code: { GhostDB }, history, say, stores }: Scene, { key, store, way }: Lost): Act =>
  Effect.gen(function* () {
    const plan = history.program.stores[store]
    if (plan?.namespace !== undefined || plan?.expiry === undefined || !hasTenants(history.program)) return
    yield* GhostDB.withNamespace(Effect.void, "x")
    say(`a caller who has lost its namespace reads s${store}:${key}`)
    const read = stores[store]!.read(
      { do: way, store, key },
      [key],
      (keys) => Effect.succeed(keys.map(own)),
      () => {}
    )
    const exit = yield* Effect.exit(read)
    for (const { id } of Exit.isSuccess(exit) ? exit.value : []) {
      if (id !== own(key).id && history.values[id]?.isWritten !== true)
        history.breaches.push({ rule: "R17, a loaded value outside any namespace", detail: `#${id}` })
    }
  })
