/**
 * Holds the entries of a near cache, and decides when each of them ends.
 *
 * A tagged entry is valid while its tags' **versions**, small entries that are held here too, are unchanged. The result
 * of that check, its **verdict**, is kept beside the entry, with a **watch** that tells whether those versions are
 * still held. A **local** value belongs to a query with `local: true`, and is on no server.
 */
import type { Decoded, HeldRead, Watch } from "../core/backend/Backend.ts"
import type { Json } from "../core/model/Json.ts"
import { Lru } from "../core/runtime/Lru.ts"
import * as DecodedSize from "./DecodedSize.ts"
import { ExpiryIndex } from "./ExpiryIndex.ts"

/** Limited in number and bytes. The least recently used entry is evicted first. Times are in milliseconds. */
export interface NearEntries {
  /** What is held for a key at a time of the monotonic clock. */
  readonly find: (key: string, time: number) => HeldRead | undefined
  /** Watches keys that have just been found. It points at their records, so that a check looks no key up. */
  readonly watch: (keys: ReadonlyArray<string>) => Watch
  /** What is held for a key, for planning a read. It does not count as a use, and must not answer that read. */
  readonly peek: (key: string, time: number) => HeldRead | undefined
  /** Whether a key has a hit that needs no renewal yet, since over half of its time is left or none can be added. */
  readonly isYoung: (key: string, time: number) => boolean
  /** Whether so many more entries of the average size, and tag versions, would evict nothing. */
  readonly hasRoomFor: (entries: number, versions: number) => boolean
  /** For how long a key that has been found is still held. */
  readonly timeLeft: (key: string) => number
  /** Holds a value for at most this time, unless the key is blocked. Expired entries make room first. */
  readonly hold: (key: string, value: HeldRead, lifetime: number) => void
  /** Holds a local value for this time, whatever the near cache's own lifetime, and says whether it fits. */
  readonly holdLocal: (key: string, value: HeldRead, lifetime: number, extras: Extras) => boolean
  /** Holds a key for the near cache's lifetime again, but no longer than {@link hold} has allowed. */
  readonly renew: (key: string) => void
  /** Stores a verdict in the member `kept` of a held hit, and counts its bytes, unless the entry would then not fit. */
  readonly keep: (key: string, kept: object, bytes: number) => void
  /** Makes the slot in which a hit that will be held under this key keeps its decoded value, for `shareValues`. */
  readonly slotFor: (key: string) => Decoded
  readonly drop: (key: string) => void
  /** Does not hold the key for this time: a node may still carry out a write of it. */
  readonly block: (key: string, lifetime: number) => void
  /** {@link block} for all keys: a node may still carry out a flush. */
  readonly blockAll: (lifetime: number) => void
  /** Records the TTL of an entry that was just written, so that later reads do not hold it beyond its expiry. */
  readonly willLive: (key: string, lifetime: number) => void
  /** Makes `find` give nothing from this monotonic time on, unless news of others' writes moves the time ahead. */
  readonly answerUntil: (time: number) => void
  /** Frees the expired entries. Those of the last second may stay. */
  readonly sweep: () => void
  readonly clear: () => void
  readonly size: number
  readonly bytes: number
}

/** What a local value takes besides its JSON. */
interface Extras {
  readonly bytes: number
  /** Frees that memory when the value leaves, or does not fit. */
  readonly onLeave: () => void
}

interface Held {
  /** It is cleared when the record leaves memory, since a watch may still point at the record. */
  value: HeldRead | undefined
  expiresAt: number
  /** No renewal holds the value beyond this time, at which the server may end it. */
  readonly endsAt: number
  /** The bytes of the key, the JSON and the decoded value. */
  bytes: number
  readonly jsonBytes: number
  keptBytes: number
  isWatched: boolean
  /** The second-chance bit of a watched record. Setting it costs less than moving the record up in the LRU order. */
  isUsed: boolean
  readonly onLeave: Extras["onLeave"] | undefined
}

/** Records the use of a record by a watch, and says whether memory still has it. */
const useWatched = (record: Held | undefined): boolean => {
  if (record?.value === undefined) return false
  record.isWatched = true
  record.isUsed = true
  return true
}

/** A verdict and the versions of its tags take about this many times the bytes of the verdict alone. */
const verdictFactor = 8

/** About so many bytes are counted for a tag: for its version, and for its place in an entry and a verdict. */
const bytesOfTag = 600

const overheadOf = (key: string) => 64 + 2 * key.length

/** An estimate of the memory that JSON takes, in bytes. */
export const sizeOf = (json: Json): number => {
  let bytes = 0
  const stack: Array<Json> = [json]
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    if (typeof next === "string") bytes += 2 * next.length
    else if (typeof next !== "object" || next === null) bytes += 8
    else if (Array.isArray(next)) {
      bytes += 16
      for (const item of next) stack.push(item)
    } else {
      bytes += 16
      for (const name of Object.keys(next)) {
        bytes += 2 * name.length
        stack.push(Reflect.get(next, name))
      }
    }
  }
  return bytes
}

/** Makes an empty set of entries. `lifetime` is the longest time that any entry is held. */
export const make = (
  { capacity, lifetime, maxBytes }: { readonly capacity: number; readonly maxBytes: number; readonly lifetime: number },
  now: () => number
): NearEntries => {
  const expiries = new ExpiryIndex()
  /**
   * How often a watched record has left memory, or has lost its second chance. While that stays the same, a watch's
   * records are all still held and marked as used, so the watch need not visit them.
   */
  let changes = 0
  /** Asked before an eviction. A record that is marked as used stays for now, and loses the mark. */
  const takeSecondChance = (record: Held): boolean => {
    if (!record.isUsed) return false
    record.isUsed = false
    changes++
    return true
  }
  const retire = (key: string, record: Held) => {
    if (record.isWatched) changes++
    record.value = undefined
    expiries.delete(key, record.expiresAt)
    record.onLeave?.()
  }
  const held = new Lru<string, Held>(
    capacity,
    maxBytes,
    (_, { bytes, keptBytes }) => bytes + keptBytes,
    retire,
    takeSecondChance
  )
  const drop = (key: string) => {
    const found = held.get(key)
    if (found === undefined) return
    held.delete(key)
    retire(key, found)
  }
  /** Gives a record other sizes, unless it would then not fit. */
  const resize = (key: string, record: Held, bytes: number, keptBytes: number): boolean => {
    if (bytes === record.bytes && keptBytes === record.keptBytes) return true
    // A verdict is useless if it evicts the versions of the entry's tags.
    if (bytes + verdictFactor * keptBytes > maxBytes) return false
    held.delete(key)
    record.bytes = bytes
    record.keptBytes = keptBytes
    return held.set(key, record)
  }
  const set = (key: string, value: HeldRead, expiresAt: number, endsAt: number, extras?: Extras): boolean => {
    const jsonBytes = value._tag === "Hit" ? sizeOf(value.value) : 0
    // Until a shared value is decoded, it is taken to be as large as its JSON.
    const decodedBytes = value._tag === "Hit" && value.decoded !== undefined ? jsonBytes : 0
    const bytes = overheadOf(key) + jsonBytes + decodedBytes
    const [keptBytes, onLeave] = [extras?.bytes ?? 0, extras?.onLeave]
    drop(key)
    const record = { value, expiresAt, endsAt, bytes, jsonBytes, keptBytes, isWatched: false, isUsed: false, onLeave }
    const fits = held.set(key, record)
    if (fits) expiries.add(key, expiresAt)
    else onLeave?.()
    return fits
  }
  let allBlockedUntil = -Infinity
  const blockAllUntil = (time: number) => {
    allBlockedUntil = Math.max(allBlockedUntil, time)
  }
  // If a blocked key is evicted from this list, all keys are blocked for as long.
  const blocked = new Lru<string, number>(10_000, Infinity, undefined, (_, time) => blockAllUntil(time))
  // When the entries that `willLive` has named expire. This list is not counted in `maxBytes`, so its length is
  // limited.
  const ownWriteExpiries = new Lru<string, number>(Math.max(Math.min(capacity, maxBytes / 1000), 10_000))
  let answersUntil = Infinity
  return {
    answerUntil: (time) => {
      answersUntil = time
    },
    find: (key, time) => {
      const found = held.get(key)
      if (found?.isWatched === true) found.isUsed = true
      else held.use(key)
      if (found === undefined || Math.min(found.expiresAt, answersUntil) > time) return found?.value
      drop(key)
      return undefined
    },
    watch: (keys) => {
      const records = keys.map((key) => held.get(key))
      // A renewal only postpones an expiry, so the times need no look before the earliest of them.
      let earliest = -Infinity
      let checkedAt = -1
      return (time) => {
        if (checkedAt !== changes && !records.every(useWatched)) return false
        checkedAt = changes
        if (time >= earliest)
          earliest = records.reduce((first, one) => Math.min(first, one?.expiresAt ?? time), Infinity)
        return time < earliest
      }
    },
    peek: (key, time) => {
      const found = held.get(key)
      return found !== undefined && found.expiresAt > time ? found.value : undefined
    },
    isYoung: (key, time) => {
      const found = held.get(key)
      if (found?.value?._tag !== "Hit" || found.expiresAt <= time) return false
      return found.expiresAt === found.endsAt || found.expiresAt - time > lifetime / 2
    },
    hasRoomFor: (entries, versions) => {
      expiries.takeExpired(now(), drop)
      const average = held.total / Math.max(held.size, 1)
      const bytes = entries * average + versions * bytesOfTag
      return held.size + entries + versions <= capacity && held.total + bytes <= maxBytes
    },
    timeLeft: (key) => (held.get(key)?.expiresAt ?? 0) - now(),
    hold: (key, value, holdFor) => {
      const time = now()
      expiries.takeExpired(time, drop)
      if (allBlockedUntil > time || (blocked.get(key) ?? time) > time) return
      const end = ownWriteExpiries.get(key) ?? Infinity
      // The TTL that `willLive` recorded has passed, so it is forgotten. Real servers expire late, and if one still has
      // the entry, this read has restarted its TTL.
      if (end <= time) ownWriteExpiries.delete(key)
      const endsAt = Math.min(time + holdFor, end > time ? end : Infinity)
      const expiresAt = Math.min(time + lifetime, endsAt)
      if (expiresAt > time) set(key, value, expiresAt, endsAt)
      else drop(key)
    },
    holdLocal: (key, value, holdFor, extras) => {
      const time = now()
      expiries.takeExpired(time, drop)
      return set(key, value, time + holdFor, time + holdFor, extras)
    },
    renew: (key) => {
      const found = held.get(key)
      if (found === undefined) return
      expiries.delete(key, found.expiresAt)
      found.expiresAt = Math.min(now() + lifetime, found.endsAt)
      expiries.add(key, found.expiresAt)
    },
    keep: (key, kept, keptBytes) => {
      const found = held.get(key)
      if (found?.value?._tag === "Hit" && resize(key, found, found.bytes, keptBytes)) found.value.kept = kept
    },
    slotFor: (key) => {
      const makeRoom = (value: unknown) => {
        const found = held.get(key)
        if (found?.value?._tag !== "Hit" || found.value.decoded !== slot) return false
        const bytes = overheadOf(key) + found.jsonBytes + DecodedSize.of(value, found.jsonBytes)
        return resize(key, found, bytes, found.keptBytes)
      }
      const slot: Decoded = { store: undefined, value: undefined, makeRoom }
      return slot
    },
    drop,
    block: (key, lifetime) => {
      blocked.set(key, now() + lifetime)
    },
    blockAll: (lifetime) => blockAllUntil(now() + lifetime),
    willLive: (key, livesFor) => {
      // If the entry lives longer than the near cache may hold it, its end need not be recorded.
      if (livesFor >= lifetime) ownWriteExpiries.delete(key)
      else ownWriteExpiries.set(key, now() + livesFor)
    },
    sweep: () => expiries.takeExpired(now(), drop),
    clear: () => {
      for (const [, record] of held) {
        record.value = undefined
        record.onLeave?.()
      }
      changes++
      held.clear()
      expiries.clear()
    },
    get size() {
      return held.size
    },
    get bytes() {
      return held.total
    }
  }
}
