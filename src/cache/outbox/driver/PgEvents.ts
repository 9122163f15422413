/** Gives the listeners of a wrapped pool its wrapped clients, so that they are those which `connect` hands out. */
import type { Members } from "./Facade.js"
import { type Callback, isCallback } from "./PgQuery.js"

type Method = (event: unknown, listener: unknown) => unknown

export type Emitter = Readonly<Record<"on" | "prependListener" | "removeListener", Method>>

/** The events of a pool that have a client, each with the client's place among the listener's arguments. */
const places: ReadonlyMap<unknown, number> = /* @__PURE__ */ new Map([
  ["connect", 0],
  ["acquire", 0],
  ["remove", 0],
  ["release", 1],
  ["error", 1]
])

/** Makes the methods that add a listener. They are called on the pool's proxy, and return it. */
export const hook = <Client>(pool: Emitter, wrap: (client: Client) => object): Members => {
  const adding = (method: "on" | "prependListener", isOnce: boolean) =>
    function (this: unknown, event: unknown, listener: unknown) {
      const place = places.get(event)
      const relay: Callback = (...parts) => {
        if (isOnce) pool.removeListener(event, relay)
        // The cast holds because the pool has a client at that place, unless the program emits the event itself.
        const all = parts.map((part, at) => (at === place && part instanceof Object ? wrap(part as Client) : part))
        return Reflect.apply(Object(listener), this, all)
      }
      // Node.js also removes and lists a listener by its member `listener`, as it does for its own `once`.
      pool[method](event, isCallback(listener) ? Object.assign(relay, { listener }) : listener)
      return this
    }
  return {
    on: adding("on", false),
    addListener: adding("on", false),
    once: adding("on", true),
    prependListener: adding("prependListener", false),
    prependOnceListener: adding("prependListener", true)
  }
}
