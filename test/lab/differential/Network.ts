/** The wires of one run, and the troubles that happen to them. */
import { setTimeout as sleep } from "node:timers/promises"
import type { Setting, Trap, Trouble } from "./Program.ts"
import { Wire } from "./Wire.ts"

/** `terminate` has the server end the connection that comes from a port. */
export const network = async (
  setting: Setting,
  ports: { readonly database: number; readonly cache: number },
  terminate: (port: number) => Promise<unknown>
) => {
  const toDatabase = () => Wire.to(ports.database, setting.latency)
  const [application, layer, cache] = await Promise.all([toDatabase(), toDatabase(), Wire.to(ports.cache)])
  const wiresOf = { application: [application], layer: [layer], both: [application, layer], cache: [cache] }
  const state = {
    /** True from a drop of the application's connections until the run has seen that its driver works again. */
    hasDropped: false,
    /** Resolves when no drop is in progress. */
    drop: Promise.resolve() as Promise<unknown>,
    /** How many troubles have happened. */
    troubles: 0
  }

  /** Takes the cache away, and gives the function that brings it back. */
  const withoutCache = async (dies: boolean) => {
    state.troubles++
    cache.stall()
    cache.refuses = dies
    if (dies) await cache.drop(0)
    return () => {
      cache.refuses = false
      cache.resume()
    }
  }

  // postgres.js crashes if a connection drops before its second answer, which has the database's types.
  const answers = setting.driver === "postgres.js" ? 2 : 1

  /** Ends the layer's connections and leaves its new ones waiting, as a full pooler does. Gives the way back. */
  const withoutLayer = async () => {
    state.troubles++
    layer.stall()
    await layer.drop(answers)
    return () => layer.resume()
  }

  /** Begins a trouble at once, and resolves when it is over. */
  const strike = async ({ does, millis, of }: Trouble): Promise<void> => {
    if (of === "cache") return sleep(millis, await withoutCache(does !== "stall")).then((restore) => restore())
    state.troubles++
    const wires = wiresOf[of]
    if (does !== "terminate") for (const wire of wires) wire.stall()
    if (does === "stall") await sleep(millis)
    else {
      state.hasDropped ||= wires.includes(application)
      state.drop = (async () => {
        for (const wire of wires) await wire.drop(answers, does === "terminate" ? terminate : undefined)
      })()
      await state.drop
    }
    for (const wire of wires) wire.resume()
  }

  /** Sets a trap. `remove` takes it away if it has not sprung, and otherwise waits until its trouble is over. */
  const set = ({ arrives, skip, trouble, word }: Trap) => {
    const wire = wiresOf[trouble.of][0]!
    let [passed, over] = [0, Promise.resolve()]
    const sprung = new Promise<void>((resolve) => {
      wire.onRequest = (text, forward) => {
        if ((passed === 0 && !text.toLowerCase().includes(word)) || passed++ < skip) return forward()
        wire.onRequest = undefined
        if (arrives) forward()
        over = strike(trouble)
        if (!arrives) forward()
        resolve()
      }
    })
    const remove = () => {
      wire.onRequest = undefined
      return over
    }
    return { sprung, remove }
  }

  return { application, layer, cache, state, withoutCache, withoutLayer, strike, set }
}
