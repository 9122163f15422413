/**
 * What a node knows of tag versions. It serves only clients up to 0.2.0, to whom a missing tag version means that the
 * tag was never expired. They must therefore learn when a node may have lost one, which its epoch says, and a node must
 * replace a tag version where it would drop any other entry.
 *
 * Once no such client is supported, this file can go with all its callers. Fences then begin with any number.
 */
import type { Dialect } from "../../model/Dialect.js"
import { isRecord, parse, stringOf } from "../../model/JsonCodec.js"
import type { JsonText } from "../../model/Wire.js"
import { Lru } from "../../runtime/Lru.js"
import type { KeyHash } from "./KeyHash.js"
import type { Keyspace, Write } from "./Keyspace.js"

/** `backend/ReservedKeys.ts` makes these keys. */
const versionKey = /^\u0001(?:tag|prefix|\w+-generation):/

export const isTagVersion = (key: string): boolean => key.charCodeAt(0) === 1 && versionKey.test(key)

/** Parsed JSON takes up to fifty times the memory of its text, so a longer value is not parsed. */
const maxVersionLength = 1024

const timeIn = (json: JsonText | undefined): number | undefined => {
  if (json === undefined || json.length > maxVersionLength) return undefined
  let version: unknown = parse(stringOf(json))
  // In v1, a value is a document inside a string.
  if (typeof version === "string") version = parse(version)
  return isRecord(version) && typeof version.at === "number" ? version.at : undefined
}

/** When a tag version was made; undefined if the entry is none. */
export const madeAt = (key: string, json: JsonText | undefined): number | undefined =>
  isTagVersion(key) ? timeIn(json) : undefined

/** Makes a new tag version where two compete and their order is unknown. It invalidates whatever either one did. */
export const nextVersion = (dialect: Dialect, entries: Keyspace, key: string, now: number): Write => {
  const at = Math.max(now, (timeIn(entries.use(key, now)?.value) ?? 0) + 1)
  const version = JSON.stringify({ at, id: crypto.randomUUID() })
  const value = dialect === "v1" ? JSON.stringify(version) : version
  return { _tag: "Put", key, entry: { value, expiresAt: Infinity } }
}

const groups = 65_536

/** For how many missing tag versions a node keeps the epoch while others are lost. */
const maxPinned = 100_000

const randomName = (): string => crypto.randomUUID().slice(0, 8)

export class TagEpochs {
  /** The node has lost no tag version since this time. */
  #since: number
  /** The time of the latest tag version that the node may have lost. */
  #lostAt = -Infinity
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
    return { since: this.#since, epoch: this.#losses === undefined ? this.#epoch : undefined }
  }

  /** From when on a missing tag version means that its tag was not expired, for entries that are served from `from` on. */
  since(from = this.#since): number {
    return Math.max(from, this.#lostAt + 1)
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
    this.lostUpTo(at)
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
