/**
 * Hooks the `query` of a pool's client in place, so that the cache sees the statements sent to node-postgres. A proxy
 * would not do, because libraries recognize a client by its identity, also in the pool's events.
 *
 * The **wrapped pool** is the proxy of the pool that the cache gives to the program. During a checkout through it, the
 * hook passes each statement to `sender`, which records it, and may hold its result back until the cache is
 * invalidated.
 *
 * Programs patch, restore and delete `query`, as a logger of slow queries does. So the hook is in a prototype inserted
 * for this client alone, where all of these lead back to it. A patch from outside such a checkout may call the class's
 * method directly, so it gets a further hook in front for each checkout. Of several hooks, only the outermost acts.
 *
 * ```text
 * patched during a checkout    patch → hook → the class's query
 * patched outside one          further hook → patch → (perhaps the hook →) the class's query
 * ```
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
  let isCheckedOut = false
  /** True while a hook calls the `query` behind it. */
  let isSending = false
  /** A caller may go on using a client that it has released. The hook stays on until `release` is replaced. */
  let lastRelease: Method | undefined
  /** The patch that has a hook in front of it during this checkout, and the `query` at the end of the last one. */
  let [wrappedPatch, queryAtRelease]: [Method | undefined, Method | undefined] = [undefined, undefined]
  const isOn = () => isCheckedOut || (lastRelease !== undefined && client.release === lastRelease)

  /** Makes a hook in front of a `query`, which `method` looks up anew for each statement. */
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
    // The cast is safe: the result is awaited only if pg gives a promise for these arguments.
    const viaSender = Query.hook({ query: send as Query.Queryable["query"] }, sender, "client", () => client)
    const query = (...parts: Array<unknown>) => {
      // A patch may call this hook in a later turn, when `isSending` no longer shows that another hook is in front.
      const isBehindHook = client.query !== query && hooks.has(client.query)
      const isOutermost = !isSending && !isBehindHook
      if (isOutermost) onQuery(parts)
      return isOutermost && isOn() ? Reflect.apply(viaSender, client, parts) : Reflect.apply(method(), client, parts)
    }
    hooks.add(query)
    return query
  }
  const query = { value: hookFor(ofClass), writable: true, configurable: true }
  Object.setPrototypeOf(client, Object.create(parent, { query }))

  /**
   * Whether a `query` is a patch that was made during an earlier checkout, and so has wrapped a hook. It was then there
   * at the last checkout's end, is not the class's method, and has never had a hook in front.
   */
  const callsHook = (patch: Method) => patch === queryAtRelease && patch !== ofClass() && !hookOfPatch.has(patch)

  return {
    isOn,
    begin: () => {
      isCheckedOut = true
      const patch = client.query
      // A patch that calls a hook stays on top, so that the library which made it still recognizes it.
      if (hooks.has(patch) || callsHook(patch)) return
      wrappedPatch = patch
      const inFront = hookOfPatch.get(patch) ?? hookFor(() => patch)
      hookOfPatch.set(patch, inFront)
      // The hook gets the patch's members, by which its library may recognize it.
      client.query = Object.assign(inFront, patch)
    },
    end: (release) => {
      if (wrappedPatch !== undefined && client.query === hookOfPatch.get(wrappedPatch)) client.query = wrappedPatch
      const own = client.release
      queryAtRelease = client.query
      wrappedPatch = lastRelease = undefined
      isCheckedOut = false
      const result = release()
      // A subclass's `release` may give a promise, and send a commit before it returns the client to the pool. The hook
      // stays off for that, since other callers cannot have the connection until it is answered.
      if (result === undefined) lastRelease = own
      return result
    }
  }
}
