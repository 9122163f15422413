/**
 * Remembers which entries in plain JSON this client has loaded. Such an entry has no envelope to say whether it was
 * loaded or put, so only its loader can tell, by a checksum. That matters where only loaded values may be dropped: on a
 * node that stands in for an unreachable one, and when a tenant's write invalidates the same key outside namespaces.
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
  /** Whether a network partition can concern it. If not, it is recorded only for the writes of tenants. */
  readonly mayBeAffected: boolean
}

type Copies = ReadonlyMap<string, Copy | undefined>

/** The copies of keys that are being removed. A removal's first command has already dropped them from `copiesOf`. */
const beingRemovedOf = ClientContext.slot(() => new Set<Copies>())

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

/** Records that a load, which began at `loadedAt`, has stored this JSON. */
export const stored = (
  context: ClientContext.ClientContext,
  { key, value }: { readonly key: string; readonly value: unknown },
  loadedAt: number,
  tenantsMayRemove: boolean
): void => {
  const mayBeAffected = usesFallback(context) || ReservedKeys.outOfNamespace(key).name !== undefined
  if (mayBeAffected || tenantsMayRemove)
    copiesOf(context).set(key, { loadedAt, checksum: checksumOf(value), mayBeAffected })
}

/** Whether this JSON is from a load of this client that `isAffected`. */
export const isOfLoad = (
  context: ClientContext.ClientContext,
  key: string,
  json: unknown,
  isAffected: (loaded: Loaded) => boolean
): boolean => {
  const copy = usesFallback(context) ? copiesOf(context).use(key) : undefined
  return copy?.mayBeAffected === true && isAffected(copy) && copy.checksum === checksumOf(json)
}

const among = (context: ClientContext.ClientContext, keys: ReadonlyArray<string>): Copies => {
  const [copies, ending] = [copiesOf(context), [...beingRemovedOf(context)]]
  return new Map(keys.map((key) => [key, copies.get(key) ?? ending.find((one) => one.get(key))?.get(key)]))
}

const hasCopy = (copies: Copies, key: string, json: unknown) => copies.get(key)?.checksum === checksumOf(json)

/** Call before a read. The result tells whether a key's JSON is from a load of this client, known then or now. */
export const beforeRead = (context: ClientContext.ClientContext, keys: ReadonlyArray<string>) => {
  const known = among(context, keys)
  return (key: string, json: unknown): boolean => hasCopy(known, key, json) || hasCopy(among(context, [key]), key, json)
}

/** Runs a removal that asks which JSON is from this client's loads. If it fails, they stay known for its retry. */
export const duringRemoval = (
  context: ClientContext.ClientContext,
  keys: ReadonlyArray<string>,
  remove: (isLoaded: (key: string, json: unknown) => boolean) => Results<unknown>
): Results<unknown> =>
  Effect.suspend(() => {
    const copies = copiesOf(context)
    const known = among(context, keys)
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
