/**
 * Remembers which entries in **plain JSON** this client has loaded. Such an entry is the bare value, and does not say
 * whether it was loaded (a **copy** of data that can be loaded again) or put (perhaps the only place that has the
 * value). So only the client that has loaded it can tell, by a checksum. That matters where only copies may be dropped:
 *
 * - on a fallback node, which serves the keys of an unreachable node and may miss other clients' writes;
 * - when a tenant writes a key in its namespace, which also invalidates the entry of that key without a tenant.
 */
import * as Effect from "effect/Effect"
import type { Results } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { isRecord } from "../../core/model/JsonCodec.ts"
import { crc32 } from "../../core/ring/Ring.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Gossip from "./Gossip.ts"
import type { Loaded } from "./MissedWrites.ts"

const maxKeys = 10_000

interface Copy extends Loaded {
  readonly checksum: number
  /** Whether reads check if its load may have missed a write. If not, it is kept only for tenants' writes to find. */
  readonly mayBeAffected: boolean
}

type Copies = ReadonlyMap<string, Copy | undefined>

/**
 * The copies of keys that are being removed. A removal's first command counts as a write, and so has already dropped
 * them from `copiesOf`.
 */
const beingRemovedOf = ClientContext.slot(() => new Set<Copies>())

/** Each client's copies, by key. Any write of a key by that client makes it forget the key's copy. */
const copiesOf = ClientContext.slot((context) => {
  const copies = new Lru<string, Copy>(maxKeys)
  context.writeListeners.push({
    beforeWrite: (keys) => {
      for (const key of keys) copies.delete(key)
      return undefined
    },
    beforeFlush: () => copies.clear()
  })
  return copies
})

const usesFallback = (context: ClientContext.ClientContext) => (Gossip.of(context)?.absent.length ?? 0) > 0

/** A checksum of JSON. It leaves out the order of members, which GhostDB's Go servers change. */
export const checksumOf = (json: unknown): number =>
  crc32(
    JSON.stringify(json, (_, part: unknown) =>
      isRecord(part) ? Object.fromEntries(Object.entries(part).sort(([one], [other]) => (one < other ? -1 : 1))) : part
    )
  )

/**
 * Records that a load, which began at `loadedAt`, has stored this JSON, if anything may ask later: a fallback node is
 * in use, the key is a tenant's, or a tenant's write may have to remove the entry (`tenantsMayRemove`).
 */
export const recordLoaded = (
  context: ClientContext.ClientContext,
  { key, value }: { readonly key: string; readonly value: unknown },
  loadedAt: number,
  tenantsMayRemove: boolean
): void => {
  const mayBeAffected = usesFallback(context) || ReservedKeys.outOfNamespace(key).name !== undefined
  if (mayBeAffected || tenantsMayRemove)
    copiesOf(context).set(key, { loadedAt, checksum: checksumOf(value), mayBeAffected })
}

/**
 * Whether this JSON is from a load of this client that may have missed a write, which `isAffected` decides from the
 * load's time. It is false while the client uses no fallback node.
 */
export const isOfAffectedLoad = (
  context: ClientContext.ClientContext,
  key: string,
  json: unknown,
  isAffected: (loaded: Loaded) => boolean
): boolean => {
  const copy = usesFallback(context) ? copiesOf(context).use(key) : undefined
  return copy?.mayBeAffected === true && isAffected(copy) && copy.checksum === checksumOf(json)
}

const knownCopies = (context: ClientContext.ClientContext, keys: ReadonlyArray<string>): Copies => {
  const [copies, removals] = [copiesOf(context), [...beingRemovedOf(context)]]
  return new Map(keys.map((key) => [key, copies.get(key) ?? removals.find((one) => one.get(key))?.get(key)]))
}

const hasCopy = (copies: Copies, key: string, json: unknown) => copies.get(key)?.checksum === checksumOf(json)

/**
 * Call before a read. It returns a test of whether a key's JSON is from a load of this client. The test accepts the
 * copies that were known before the read, which a write may have made the client forget, and those known by now.
 */
export const beforeRead = (context: ClientContext.ClientContext, keys: ReadonlyArray<string>) => {
  const known = knownCopies(context, keys)
  return (key: string, json: unknown): boolean =>
    hasCopy(known, key, json) || hasCopy(knownCopies(context, [key]), key, json)
}

/**
 * Runs `remove`, and gives it a test of whether a key's JSON is from a load of this client. If the removal fails, the
 * keys' copies are remembered again, for its retry.
 */
export const duringRemoval = (
  context: ClientContext.ClientContext,
  keys: ReadonlyArray<string>,
  remove: (isLoaded: (key: string, json: unknown) => boolean) => Results<unknown>
): Results<unknown> =>
  Effect.suspend(() => {
    const copies = copiesOf(context)
    const known = knownCopies(context, keys)
    if (known.values().some((copy) => copy !== undefined)) beingRemovedOf(context).add(known)
    const removed = remove((key, json) => hasCopy(known, key, json))
    return Effect.onExit(removed, (exit) =>
      Effect.sync(() => {
        beingRemovedOf(context).delete(known)
        if (exit._tag === "Success" && exit.value.every(({ _tag }) => _tag === "Success")) return
        for (const [key, copy] of known) if (copy !== undefined && copies.get(key) === undefined) copies.set(key, copy)
      })
    )
  })
