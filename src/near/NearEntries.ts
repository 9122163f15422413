/**
 * The memory of a near cache: an LRU cache, limited in number and bytes, whose entries expire.
 *
 * It makes a repeated hit on a tagged entry cheap. Such an entry is valid while its tags' **versions**, small entries
 * that are held here too, are unchanged. At the first hit, a store checks them, asks for a `watch` on them, and
 * attaches that **verdict** to the entry by `keep`. Later hits only ask the watch whether they are still held.
 */
import type { Decoded, HeldRead, Watch } from "../core/backend/Backend.ts"
import type { Json } from "../core/model/Json.ts"
import { Lru } from "../core/runtime/Lru.ts"
import * as DecodedSize from "./DecodedSize.ts"
import { ExpiryIndex } from "./ExpiryIndex.ts"
import { OwnWrites } from "./OwnWrites.ts"

/** Times are milliseconds of the monotonic clock. `maxLifetime` is the longest time for which {@link hold} holds. */
export interface NearEntries {
  /** The limits that this process's writes set on {@link hold}. */
  readonly ownWrites: OwnWrites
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
  readonly hold: (key: string, value: HeldRead, holdFor: number) => void
  /** Holds a value that is on no server, even beyond `maxLifetime`, and says whether it fits. */
  readonly holdLocal: (key: string, value: HeldRead, holdFor: number, extras: Extras) => boolean
  /** Holds a key for `maxLifetime` again, but no longer than {@link hold} has allowed. */
  readonly renew: (key: string) => void
  /** Stores a verdict in the member `kept` of a held hit, and counts its bytes, unless the entry would then not fit. */
  readonly keep: (key: string, verdict: object, bytes: number) => void
  /** Makes the slot in which a hit that will be held under this key keeps its decoded value, for `shareValues`. */
  readonly slotFor: (key: string) => Decoded
  readonly drop: (key: string) => void
  /** Makes `find` give nothing from this monotonic time on, unless news of others' writes moves the time ahead. */
  readonly answerUntil: (time: number) => void
  /** Frees the expired entries. Those of the last second may stay. */
  readonly sweep: () => void
  readonly clear: () => void
  readonly size: number
  readonly bytes: number
}

/** What the value of `holdLocal` takes besides its JSON. */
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
  readonly maxExpiry: number
  /** The bytes of the key, the JSON and the decoded value. */
  bytes: number
  readonly jsonBytes: number
  /** The bytes of a verdict, or of the `Extras`. */
  extraBytes: number
  isWatched: boolean
  /** The second-chance bit of a watched record. Setting it costs less than moving the record up in the LRU order. */
  isUsed: boolean
  readonly onLeave: Extras["onLeave"] | undefined
}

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
const sizeOf = (json: Json): number => {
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

export const make = (
  settings: { readonly capacity: number; readonly maxBytes: number; readonly lifetime: number },
  now: () => number
): NearEntries => {
  const { capacity, lifetime: maxLifetime, maxBytes } = settings
  const expiries = new ExpiryIndex()
  /**
   * Rises whenever a watched record leaves memory, or loses its second chance. While it stays the same, a watch's
   * records are all still held and marked as used, so the watch need not visit them.
   */
  let watchEpoch = 0
  /** Asked before an eviction. A record that is marked as used stays for now, and loses the mark. */
  const takeSecondChance = (record: Held): boolean => {
    if (!record.isUsed) return false
    record.isUsed = false
    watchEpoch++
    return true
  }
  const retire = (key: string, record: Held) => {
    if (record.isWatched) watchEpoch++
    record.value = undefined
    expiries.delete(key, record.expiresAt)
    record.onLeave?.()
  }
  const held = new Lru<string, Held>(
    capacity,
    maxBytes,
    (_, { bytes, extraBytes }) => bytes + extraBytes,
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
  const resize = (key: string, record: Held, bytes: number, extraBytes: number): boolean => {
    if (bytes === record.bytes && extraBytes === record.extraBytes) return true
    // A verdict is useless if it evicts the versions of the entry's tags.
    if (bytes + verdictFactor * extraBytes > maxBytes) return false
    held.delete(key)
    record.bytes = bytes
    record.extraBytes = extraBytes
    return held.set(key, record)
  }
  const set = (key: string, value: HeldRead, expiresAt: number, maxExpiry: number, extras?: Extras): boolean => {
    const jsonBytes = value._tag === "Hit" ? sizeOf(value.value) : 0
    // Until a shared value is decoded, it is taken to be as large as its JSON.
    const decodedBytes = value._tag === "Hit" && value.decoded !== undefined ? jsonBytes : 0
    const bytes = overheadOf(key) + jsonBytes + decodedBytes
    const [extraBytes, onLeave] = [extras?.bytes ?? 0, extras?.onLeave]
    drop(key)
    const made = { value, expiresAt, maxExpiry, bytes, jsonBytes, extraBytes, isWatched: false, isUsed: false, onLeave }
    const fits = held.set(key, made)
    if (fits) expiries.add(key, expiresAt)
    else onLeave?.()
    return fits
  }
  // The expiries of own writes are not counted in `maxBytes`, so their number is limited.
  const ownWrites = new OwnWrites(Math.max(Math.min(capacity, maxBytes / 1000), 10_000), maxLifetime, now)
  let answersUntil = Infinity
  return {
    ownWrites,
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
      let checkedEpoch = -1
      return (time) => {
        if (checkedEpoch !== watchEpoch && !records.every(useWatched)) return false
        checkedEpoch = watchEpoch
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
      return found.expiresAt === found.maxExpiry || found.expiresAt - time > maxLifetime / 2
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
      if (ownWrites.isBlocked(key, time)) return
      const maxExpiry = Math.min(time + holdFor, ownWrites.expiryOf(key, time))
      const expiresAt = Math.min(time + maxLifetime, maxExpiry)
      if (expiresAt > time) set(key, value, expiresAt, maxExpiry)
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
      found.expiresAt = Math.min(now() + maxLifetime, found.maxExpiry)
      expiries.add(key, found.expiresAt)
    },
    keep: (key, verdict, bytes) => {
      const found = held.get(key)
      if (found?.value?._tag === "Hit" && resize(key, found, found.bytes, bytes)) found.value.kept = verdict
    },
    slotFor: (key) => {
      const makeRoom = (value: unknown) => {
        const found = held.get(key)
        if (found?.value?._tag !== "Hit" || found.value.decoded !== slot) return false
        const bytes = overheadOf(key) + found.jsonBytes + DecodedSize.of(value, found.jsonBytes)
        return resize(key, found, bytes, found.extraBytes)
      }
      const slot: Decoded = { store: undefined, value: undefined, makeRoom }
      return slot
    },
    drop,
    sweep: () => expiries.takeExpired(now(), drop),
    clear: () => {
      for (const [, record] of held) {
        record.value = undefined
        record.onLeave?.()
      }
      watchEpoch++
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
