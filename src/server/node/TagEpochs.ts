/**
 * What a node knows of tag versions, and whether it may have lost the version of an expiry. Two kinds of clients need that:
 *
 * - A load that learns its tags from its value reads their versions afterwards. If one is missing, the time that comes
 *   with the miss tells whether an expiry during the load may have been lost.
 * - To clients up to 0.2.0, a missing version means that the tag was never expired. The epoch tells them when that is no
 *   longer so, and for their sake a node replaces a version where it would drop any other entry.
 */
import type { Dialect } from "../../model/Dialect.js"
import { isRecord, parse, stringOf } from "../../model/JsonCodec.js"
import { serverSlack } from "../../model/Ttl.js"
import type { JsonText } from "../../model/Wire.js"
import { Lru } from "../../runtime/Lru.js"
import type { KeyHash } from "./KeyHash.js"
import type { Keyspace, Write } from "./Keyspace.js"

/** `backend/ReservedKeys.ts` makes these keys. */
const versionKey = /^\u0001(?:tag|prefix|\w+-generation):/

export const isTagVersion = (key: string): boolean => key.charCodeAt(0) === 1 && versionKey.test(key)

/** Parsed JSON takes up to fifty times the memory of its text, so a longer value is not parsed. */
const maxVersionLength = 1024

/** The members of a version, which `cache/tags/TagState.ts` explains. */
const membersOf = (json: JsonText | undefined): Readonly<Record<string, unknown>> => {
  if (json === undefined || json.length > maxVersionLength) return {}
  let version: unknown = parse(stringOf(json))
  // In v1, a value is a document inside a string.
  if (typeof version === "string") version = parse(version)
  return isRecord(version) ? version : {}
}

const timeIn = ({ at }: Readonly<Record<string, unknown>>): number | undefined =>
  typeof at === "number" ? at : undefined

/** When a tag version was made; undefined if the entry is none. */
export const madeAt = (key: string, json: JsonText | undefined): number | undefined =>
  isTagVersion(key) ? timeIn(membersOf(json)) : undefined

/** When an expiry made a tag version. That of a load invalidates nothing, so its loss is none, and this is undefined. */
export const expiredAt = (key: string, json: JsonText): number | undefined => {
  const version = isTagVersion(key) ? membersOf(json) : {}
  return typeof version.id === "string" && /^\?[^~]*$/.test(version.id) ? undefined : timeIn(version)
}

/** Whether the key is that of a tag, of which there may be one for each row. */
export const isOfTag = (key: string): boolean => key.startsWith("\u0001tag:")

/** Whether a tag's first version was made for a value that is put, and so must last as that does. */
export const isForPut = (json: JsonText): boolean => membersOf(json).put === true

/** Whether the key holds the generation of an adapter's entries, which never extend its life. */
export const isGeneration = (key: string): boolean => isTagVersion(key) && !/^\u0001(?:tag|prefix):/.test(key)

/**
 * Makes a new tag version where two compete and their order is unknown. It invalidates whatever either one did. It says
 * when it expires, so that a load whose entry would outlive it renews it.
 */
export const nextVersion = (
  dialect: Dialect,
  entries: Keyspace,
  key: string,
  now: number,
  expiresAt: number
): Write => {
  const at = Math.max(now, (timeIn(membersOf(entries.use(key, now, true)?.value)) ?? 0) + 1)
  const until = Number.isFinite(expiresAt) ? expiresAt - serverSlack : undefined
  const version = JSON.stringify({ at, id: crypto.randomUUID(), until })
  const value = dialect === "v1" ? JSON.stringify(version) : version
  return { _tag: "Put", key, entry: { value, expiresAt }, isSuccessor: isOfTag(key) }
}

const groups = 65_536

/** For how many missing tag versions a node keeps the epoch while others are lost. */
const maxPinned = 100_000

const randomName = (): string => crypto.randomUUID().slice(0, 8)

export class TagEpochs {
  /** The node has lost no tag version since this time, but for the single ones in `#lostInGroup`. */
  #since: number
  /** The time up to which the node may have lost any tag's version. */
  #lostAt = -Infinity
  /** The time of the latest single version that each group has lost, so that a loss leaves loads of other tags valid. */
  #lostInGroup: Float64Array | undefined
  /** The latest of those times. */
  #lostInAny = -Infinity
  /** Changes when any tag version may have been lost, as in a flush or a crash. */
  #epoch: string
  /** How many tag versions of each group were lost in this epoch. */
  #losses: Uint32Array | undefined
  /**
   * For the missing tag versions that were read lately, by their hashes: their group's count when they were first read.
   * They keep it until they are lost themselves, so that the versions of other tags invalidate nothing.
   */
  readonly #pinned = new Lru<number, number>(maxPinned)

  /** `onChange` is called before a tag version is written or lost. */
  constructor(
    private readonly hash: KeyHash,
    { epoch = randomName(), since }: { readonly since: number; readonly epoch?: string | undefined },
    private readonly onChange: () => void
  ) {
    this.#since = since
    this.#epoch = epoch
  }

  /** What the node may keep after a restart. An epoch in which a tag version was lost is not kept. */
  get saved(): { readonly since: number; readonly epoch: string | undefined } {
    return {
      since: Math.max(this.#since, this.#lostInAny + 1),
      epoch: this.#losses === undefined ? this.#epoch : undefined
    }
  }

  /** The time since which the node has lost no version of the tag at `place`, or else of any tag. It is `from` or later. */
  since(from = this.#since, place?: string): number {
    const single = place === undefined ? this.#lostInAny : this.#lostInGroup?.[this.hash.ofText(place) & (groups - 1)]
    return Math.max(from, this.#lostAt + 1, (single ?? -Infinity) + 1)
  }

  /** The epoch of a missing tag version. A client that gets it twice knows that the tag was not expired in between. */
  of(place: string): string {
    const hash = this.hash.ofText(place)
    let count = this.#pinned.use(hash)
    if (count === undefined) {
      count = this.#losses?.[hash & (groups - 1)] ?? 0
      this.#pinned.set(hash, count)
    }
    return `${this.#epoch}${count || ""}`
  }

  /** Any key is about to be written. */
  written(key: string): void {
    if (isTagVersion(key)) this.onChange()
  }

  /** Any entry was deleted or hidden. A new tag version follows, so entries that go by the time can stay. */
  removed(key: string, place = key): void {
    if (isTagVersion(key)) this.lost(place, -Infinity)
  }

  /** The node has lost a tag version, which had invalidated the values that were loaded until `at`. */
  lost(place: string, at: number): void {
    const hash = this.hash.ofText(place)
    const group = hash & (groups - 1)
    this.#pinned.delete(hash)
    this.#losses ??= new Uint32Array(groups)
    this.#losses[group] = (this.#losses[group] ?? 0) + 1
    this.#lostInGroup ??= new Float64Array(groups).fill(-Infinity)
    this.#lostInGroup[group] = Math.max(this.#lostInGroup[group] ?? at, at)
    this.#lostInAny = Math.max(this.#lostInAny, at)
    this.onChange()
  }

  /** The node may have lost invalidations that were made up to `at`. */
  lostUpTo(at: number): void {
    this.#since = Math.max(this.#since, at + 1)
    this.#lostAt = Math.max(this.#lostAt, at)
  }

  /** Begins a new epoch, because all tag versions are gone. After a restart, the node knows nothing before `since`. */
  renew(since = this.#since): void {
    this.#since = since
    this.#epoch = randomName()
    this.#losses = undefined
    this.#pinned.clear()
  }
}
