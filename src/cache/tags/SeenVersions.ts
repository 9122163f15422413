/**
 * Whether stamps have ended an entry. The entry is marked with the ids that its stamps had before its value was loaded,
 * and ends when one of them has another id: no clocks are compared.
 *
 * Times decide where there are no such ids: for entries of release 0.1.0, and for a tag that only the value has told.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import { version } from "../../backend/Door.js"
import type * as ManyKeys from "../../backend/ManyKeys.js"
import * as PerClient from "../../backend/PerClient.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Stamps from "./TagVersions.js"

/** What an entry says of its stamps. */
export interface Mark {
  /** When its load began, and later than the stamps from before; `-Infinity` if the entry has no such time. */
  readonly loadedAt: number
  /**
   * Their ids, in the order of their keys. While a stamp's node is away, a space and its earlier id follow: if the node
   * returns with that, nothing was ended meanwhile.
   */
  readonly seen: ReadonlyArray<string>
}

export const none: Mark = { loadedAt: -Infinity, seen: [] }

/** Stamps that were read, by key. */
export type Known = ReadonlyMap<string, ManyKeys.KeyResult<Stamps.Stamp>>

/** What was known before something was loaded. */
export interface LoadStart {
  readonly at: number
  /** How many stamps this process had learned of; `Infinity` for a value that is given, and follows them all. */
  readonly order: number
  readonly stamps: Map<string, Stamps.Stamp>
  /** The ids in the entries that are replaced. */
  readonly earlier: Map<string, string | undefined>
}

/** For a stamp that could not be read, or may have come during the load. It equals none. */
const unknown: Stamps.Stamp = { at: -Infinity, id: "" }

const atOnce = /* @__PURE__ */ Effect.map(
  Clock.currentTimeMillis,
  (at): LoadStart => ({ at, order: Infinity, stamps: new Map(), earlier: new Map() })
)

const loading = /* @__PURE__ */ Fibers.inherited<LoadStart | undefined>(`effect-ghostdb/${version}/Marks`, undefined)

/** Runs a `put` of values that were loaded. */
export const since = <A, E, R>(start: LoadStart, put: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  loading.locallyWith(put, () => start)

/** For the values of a `put`. */
export const given: Effect.Effect<LoadStart> = /* @__PURE__ */ Effect.suspend(() =>
  Effect.flatMap(loading.get, (start) => (start === undefined ? atOnce : Effect.succeed(start)))
)

/** Comes before a load. Reads the stamps with these keys, unless the lookups have done so. */
export const begin = (
  db: GhostDBService,
  keys: ReadonlyArray<string>,
  found: ReadonlyArray<Verdict | undefined> = []
): Effect.Effect<LoadStart> =>
  Effect.flatMap(atOnce, (start) => {
    for (const verdict of found) {
      for (const [place, key] of verdict?.marked?.stamps.entries() ?? []) {
        const read = verdict?.known?.get(key)
        if (read?._tag === "Right") start.stamps.set(key, read.right)
        start.earlier.set(key, verdict?.marked?.seen[place]?.split(" ").at(-1))
      }
    }
    return Effect.map(complete(db, start, keys), () => ({ ...start, order: Stamps.memoryOf(db).order }))
  })

/** Reads the stamps that {@link of} needs and that are not known yet. */
export const complete = (db: GhostDBService, start: LoadStart, keys: Iterable<string>): Effect.Effect<void> => {
  const { at, order, stamps } = start
  const missing = [...new Set(keys)].filter((key) => !stamps.has(key))
  if (missing.length === 0) return Effect.void
  const isEarlier = (key: string, stamp: Stamps.Stamp) =>
    order === Infinity || stamp.at < at || (!Stamps.isLack(stamp.id) && Stamps.memoryOf(db).knew(key, order))
  return Effect.map(Stamps.readMany(db, missing, true), (found) => {
    for (const [key, read] of found)
      stamps.set(key, Either.isRight(read) && isEarlier(key, read.right) ? read.right : unknown)
  })
}

/** The mark of an entry that the stamps with these keys can end. */
export const of = ({ at, earlier, stamps }: LoadStart, keys: ReadonlyArray<string>): Mark => {
  const own = keys.map((key) => stamps.get(key) ?? unknown)
  const seen = keys.map((key) => {
    const { id } = stamps.get(key) ?? unknown
    const before = earlier.get(key) ?? id
    return Stamps.isInterim(id) && before !== id ? `${id} ${before}` : id
  })
  return { loadedAt: own.reduce((time, stamp) => Math.max(time, stamp.at + 1), at), seen }
}

/** Whether a stamp was unknown before the load. Such an entry is ended, but tells the next load what to read first. */
export const isPartial = ({ seen }: Mark): boolean => seen.includes(unknown.id)

/** What its stamps have done to an entry. */
export interface Verdict {
  /** One of its tags was expired, or its store was cleared. */
  readonly isEnded: boolean
  /** When that was done with `keepStale`, in milliseconds since the epoch; otherwise `Infinity`. */
  readonly staleSince: number
  /** What was compared. */
  readonly known?: Known
  readonly marked?: Marked
}

/** A mark with the keys of its stamps. */
export interface Marked extends Mark {
  readonly stamps: ReadonlyArray<string>
}

/** A lack without a name may be any other. */
const isComparable = (one: string, other: string) =>
  !(Stamps.isLack(one) && Stamps.isLack(other) && [one, other].includes(Stamps.unnamedLack.id))

const verdictOf = (marked: Marked, known: Known, failsOpen: boolean): ManyKeys.KeyResult<Verdict> => {
  const { loadedAt, seen, stamps } = marked
  let isEnded = false
  let staleSince = Infinity
  for (const [place, key] of stamps.entries()) {
    const read = known.get(key)
    if (read?._tag !== "Right") {
      if (read !== undefined && !(failsOpen && read.left._tag === "NoMoreServers")) return Either.left(read.left)
      isEnded = true
      continue
    }
    const { at, id } = read.right
    const [before, earlier] = seen[place]?.split(" ") ?? []
    if (id === before || id === earlier) continue
    if (before === undefined || !isComparable(before, id)) {
      // A stamp that may be lost ends no entry without a time.
      isEnded ||= at >= loadedAt && (Number.isFinite(loadedAt) || !Stamps.isLack(id))
    } else if (id.startsWith(`${Stamps.hardOf(before)}~`)) staleSince = Math.min(staleSince, at)
    else isEnded = true
  }
  return Either.right({ isEnded, staleSince, known, marked })
}

/** Reads each stamp once. If one cannot be read, its entries get the error, or are ended if the client fails open. */
export const judge = (
  db: GhostDBService,
  marks: ReadonlyArray<Marked>
): Effect.Effect<ReadonlyArray<ManyKeys.KeyResult<Verdict>>> => {
  const { failsOpen, isNear } = PerClient.of(db)
  const keys = [...new Set(marks.flatMap(({ stamps }) => stamps))]
  const read = (fresh: boolean) =>
    Effect.map(Stamps.readMany(db, keys, fresh), (known) => marks.map((mark) => verdictOf(mark, known, failsOpen)))
  if (!isNear) return read(false)
  // The entry may be newer than the stamp that a near cache holds.
  return Effect.flatMap(read(false), (all) =>
    all.some((one) => Either.isRight(one) && (one.right.isEnded || Number.isFinite(one.right.staleSince)))
      ? read(true)
      : Effect.succeed(all)
  )
}
