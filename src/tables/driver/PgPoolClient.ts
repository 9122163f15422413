/**
 * Hooks the `query` of a pool's client in place, so that the cache sees the statements sent to node-postgres. A proxy
 * would not do, because libraries recognize a client by its identity, also in the pool's events.
 *
 * Programs patch, restore and delete `query`. So the hook is in a prototype of the client's own, where all of these
 * lead back to it. A patch that was not made by a holder of the hooked client may call the class's method directly, so
 * it gets a hook in front of it for each checkout. Only the outermost hook that a statement meets follows it.
 */
import * as Query from "./PgQuery.ts"
import type { Sender } from "./Sender.ts"

type Method = (...parts: Array<unknown>) => unknown

export interface Client {
  query: Method
  /** The pool replaces this function at each checkout. */
  release: Method
}

export interface Hook {
  /** Whether the client's last checkout was through the wrapped pool. Otherwise its statements pass untouched. */
  readonly isOn: () => boolean
  /** Begins a checkout through the wrapped pool. */
  readonly begin: () => void
  /** Ends it, and returns the client to its pool by `release`. */
  readonly end: (release: () => unknown) => unknown
}

/** `onQuery` gets the arguments of each `query`, whoever has checked the client out. */
export const install = (client: Client, sender: Sender, onQuery: (parts: ReadonlyArray<unknown>) => void): Hook => {
  const parent: object = Object.getPrototypeOf(client)
  const ofClass = (): Method => Reflect.get(parent, "query", client)
  const [hooks, hookOfPatch] = [new WeakSet<Method>(), new WeakMap<Method, Method>()]
  let [isHeld, isSending] = [false, false]
  /** A caller may go on using a client that it has released. The hook serves it while the client has this `release`. */
  let lastRelease: Method | undefined
  /** The patch that has a hook in front of it during this checkout, and the `query` that the last holder has left. */
  let [wrappedPatch, leftBehind]: [Method | undefined, Method | undefined] = [undefined, undefined]
  const isOn = () => isHeld || (lastRelease !== undefined && client.release === lastRelease)

  const hookFor = (method: () => Method): Method => {
    const send = (...parts: Array<unknown>) => {
      const wasSending = isSending
      isSending = true
      try {
        return Reflect.apply(method(), client, parts)
      } finally {
        isSending = wasSending
      }
    }
    // The hook awaits a result only if pg gives a promise for these arguments.
    const followed = Query.hook({ query: send as Query.Queryable["query"] }, sender, "client", () => client)
    const query = (...parts: Array<unknown>) => {
      // A patch may call this hook in a later turn, so `isSending` alone does not show that another is in front.
      const isOutermost = !isSending && (client.query === query || !hooks.has(client.query))
      if (isOutermost) onQuery(parts)
      return isOutermost && isOn() ? Reflect.apply(followed, client, parts) : Reflect.apply(method(), client, parts)
    }
    hooks.add(query)
    return query
  }
  const query = { value: hookFor(ofClass), writable: true, configurable: true }
  Object.setPrototypeOf(client, Object.create(parent, { query }))

  return {
    isOn,
    begin: () => {
      isHeld = true
      const patch = client.query
      // A patch from an earlier checkout already calls the hook. It stays on top, so that its library recognizes it.
      if (hooks.has(patch) || (patch === leftBehind && patch !== ofClass() && !hookOfPatch.has(patch))) return
      wrappedPatch = patch
      const inFront = hookOfPatch.get(patch) ?? hookFor(() => patch)
      hookOfPatch.set(patch, inFront)
      // The hook gets the patch's members, by which its library may recognize it.
      client.query = Object.assign(inFront, patch)
    },
    end: (release) => {
      if (wrappedPatch !== undefined && client.query === hookOfPatch.get(wrappedPatch)) client.query = wrappedPatch
      const own = client.release
      leftBehind = client.query
      wrappedPatch = lastRelease = undefined
      isHeld = false
      const result = release()
      // A `release` that gives a promise may still send statements, which keep the connection from other callers.
      if (result === undefined) lastRelease = own
      return result
    }
  }
}
