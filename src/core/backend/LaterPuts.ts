/**
 * Records which keys a client has put since it removed them. Some removals are sent again later, as after a
 * transaction's commit, to end any value that was loaded from the old rows meanwhile. That repeat must not delete a
 * value that the program has put since. An entry of plain JSON does not show whether it was put or loaded, so the
 * client remembers its own puts here.
 */
import * as Effect from "effect/Effect"
import { perOwner } from "../model/perProcess.ts"
import { Lru } from "../runtime/Lru.ts"
import type { Backend, Results } from "./Backend.ts"
import type { ClientContext } from "./ClientContext.ts"

/** The watched keys are an LRU of this size, since after a rollback no repeat comes that could drop its key. */
const maxKeys = 10_000

interface Watched {
  keys?: Lru<string, { isPut: boolean }>
}

const watchedBy = perOwner<ClientContext, Watched>("LaterPuts", () => ({}))

/** Begins to watch keys that have just been removed. */
export const watch = ({ context }: Backend, keys: ReadonlyArray<string>): void => {
  const watched = watchedBy(context)
  watched.keys ??= new Lru(maxKeys)
  for (const key of keys) watched.keys.set(key, { isPut: false })
}

/**
 * Whether a put is the client's last write of a watched key. It is false if the back end has a `wrapper`, a user's
 * service around the client, since the put may then have been another tenant's.
 */
export const has = ({ context, wrapper }: Backend, key: string): boolean =>
  wrapper === undefined && watchedBy(context).keys?.use(key)?.isPut === true

/** Runs a write, and records which watched keys it has put. With `isFill`, its values were loaded, and not put. */
export const recording = <A extends string>(
  context: ClientContext,
  targets: ReadonlyArray<{ readonly key: string; readonly ttl?: unknown }>,
  isFill: boolean,
  write: Results<A>
): Results<A> => {
  const { keys } = watchedBy(context)
  if (keys === undefined) return write
  const watched = targets.map(({ key }) => keys.use(key))
  return Effect.map(write, (results) => {
    for (const [at, result] of results.entries()) {
      const one = watched[at]
      if (one === undefined || result._tag === "Failure") continue
      if (result.success === "STORED" || result.success === "REMOVED")
        one.isPut = result.success === "STORED" && !isFill && targets[at]?.ttl !== 0
    }
    return results
  })
}
