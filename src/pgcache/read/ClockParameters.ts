/**
 * Notices that a query's load has sent PostgreSQL a time which it may have computed from `Date.now()`, such as "15
 * minutes ago". The result then gets old as time passes, although no write invalidates it.
 *
 * Such a time has a **grain**, the unit to which it was rounded, and lies close to the present or a round distance from
 * it. A constant or an id may look the same by chance, so a time is only a **candidate**, of the finest grain that
 * fits. It loses a grain when a later load of the key still sends it, although a computed time would have changed by
 * then. For a load at 12:05:07.250:
 *
 * | time sent    | grain                                                | finding                       |
 * | ------------ | ---------------------------------------------------- | ----------------------------- |
 * | 11:50:07.250 | a millisecond, since it is whole seconds away        | it perhaps reads the clock    |
 * | 12:05:00.000 | a second                                             | it may change at 12:05:07.500 |
 * | 12:05:00.000 | a minute, if a load has sent it a second ago already | it may change at 12:06        |
 * | 00:00:00.000 | none, but it may be the start of an hour or a day    | it may change at 12:15        |
 */
import { Lru } from "../../core/runtime/Lru.ts"
import type { SentStatement } from "../../tables/observe/Recording.ts"
import * as Parsed from "../../tables/text/Parsed.ts"
import { day, Scanner } from "../../tables/text/Times.ts"
import { isClient } from "./Fingerprints.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import type { Tally } from "./Tally.ts"

const [second, minute, quarterHour, hour] = [1000, 60_000, 900_000, 3_600_000]

/**
 * The grains, the finest first, in milliseconds. A multiple of `size` is a candidate if it is within `near` of the
 * present, or a multiple of `step` away from it. If it is computed from the clock, it may change at each multiple of
 * `changesEach`.
 */
const grains = [
  { size: 1, near: minute, step: second, changesEach: 1 },
  // `Math.round` changes in the middle of a second.
  { size: second, near: 3 * hour, step: minute, changesEach: second / 2 },
  { size: minute, near: 3 * hour, step: quarterHour, changesEach: minute }
] as const

/** Whether `time` is some moment between `from` and `to`, plus or minus a multiple of `step`. */
const isStepsAway = (time: number, step: number, from: number, to: number): boolean =>
  (((time - from) % step) + step) % step <= to - from

/**
 * The grain of a time that may be computed from the clock, which ran from `from` to `to` during the load. The key's
 * loads have sent this same time for `steadyFor` milliseconds.
 */
const grainOf = (time: number, from: number, to: number, steadyFor: number) =>
  grains.find(({ near, size, step }) => {
    if (time % size !== 0 || steadyFor >= size) return false
    // Constants are mostly whole seconds, and with a step of a second they would match in each load during which a
    // second begins. So a whole second must be whole minutes away.
    if (size === 1 && time % second === 0) return isStepsAway(time, minute, from, to)
    const [first, last] = [Math.floor(from / size) * size, Math.ceil(to / size) * size]
    return Math.abs(time - from) <= near || isStepsAway(time, step, first, last)
  })

/** When a rounded time may next change after `from`. In any zone, hours and days start at a full quarter of an hour. */
const nextChangeOf = (time: number, grain: ReturnType<typeof grainOf>, from: number): number => {
  const span = grain?.changesEach ?? (time % quarterHour === 0 ? quarterHour : undefined)
  return span === undefined ? Infinity : (Math.floor(from / span) + 1) * span
}

/** What the last load of a key with a candidate has sent. */
interface Earlier {
  /** Its times, each with the end of the first load that has sent it. */
  readonly times: ReadonlyMap<number, number>
  /** Whether a time with the grain of a millisecond was a whole number of seconds away from the clock. */
  readonly isWholeSecondsAway: boolean
}

/** The memory for the {@link Earlier} records of each query, in bytes. */
const maxBytes = 1_000_000

/** The records of each query, by cache key. Its `Tally` only serves as its identity. */
const byTally = new WeakMap<Tally, Lru<string, Earlier>>()

const makeMemory = () =>
  new Lru<string, Earlier>(Infinity, maxBytes, (memoryKey, { times }) => 300 + memoryKey.length + 50 * times.size)

/**
 * If a load sends more than `length` times, they are probably ids of 10 or 13 digits, which look like Unix times. Then
 * only those that are at most `within` from now count.
 */
const idList = { length: 10, within: 400 * day }

/** The times that a load has sent, or has passed to other queries, other than its own arguments. */
const timesOf = ({ args }: AnyCall, load: Load, statements: ReadonlyArray<SentStatement>): ReadonlyArray<number> => {
  // Each find has two meanings, since a text without a zone may be in UTC or in local time.
  const found: Array<readonly [number, number]> = []
  const scanner = new Scanner((time, local) => found.push([time, local]), -Infinity, isClient)
  for (const { parameters, text } of statements) {
    scanner.scan(parameters)
    if (Parsed.of(text).hasTimes) scanner.scanText(text)
  }
  scanner.scan(load.innerArguments)
  if (found.length === 0) return []
  const ownArguments = new Set<number>()
  new Scanner((time, local) => ownArguments.add(time).add(local), -Infinity, isClient).scan(args)
  const others = found.filter((meanings) => !meanings.some((time) => ownArguments.has(time)))
  const now = Date.now()
  return others.flat().filter((time) => others.length <= idList.length || Math.abs(time - now) < idList.within)
}

export interface Finding {
  /** When a rounded time may change, in milliseconds since 1970. */
  readonly changesAt: number
  /** Whether a time may change each millisecond. It is `certain` if it is now, or has moved with the clock. */
  readonly readsClock: "no" | "perhaps" | "certain"
}

/**
 * Judges the times that a load has sent. `from` is when the load began, by `Date.now()`. It gives undefined if none of
 * them may have been computed from the clock.
 */
export const judge = (
  call: AnyCall,
  load: Load,
  statements: ReadonlyArray<SentStatement>,
  from: number
): Finding | undefined => {
  const times = timesOf(call, load, statements)
  if (times.length === 0) return undefined
  const [to, earlierLoads] = [Date.now(), byTally.getOrInsertComputed(call.tally, makeMemory)]
  const earlier = earlierLoads.use(call.memoryKey)
  let changesAt = Infinity
  let [hasGrain, changesEachMillisecond, isWholeSecondsAway, isPresent] = [false, false, false, false]
  for (const time of times) {
    const steadyFor = from - (earlier?.times.get(time) ?? from)
    const grain = grainOf(time, from, to, steadyFor)
    hasGrain ||= grain !== undefined
    if (grain?.size === 1) {
      changesEachMillisecond = true
      isWholeSecondsAway ||= isStepsAway(time, second, from, to)
      isPresent ||= time >= from && time <= to
    } else changesAt = Math.min(changesAt, nextChangeOf(time, grain, from))
  }
  if (hasGrain) {
    const firstSent = new Map(times.map((time) => [time, earlier?.times.get(time) ?? to]))
    earlierLoads.set(call.memoryKey, { times: firstSent, isWholeSecondsAway })
  }
  // One round distance from the clock may be chance, but not two in successive loads.
  const isCertain = isPresent || (isWholeSecondsAway && earlier?.isWholeSecondsAway === true)
  if (changesEachMillisecond) return { changesAt, readsClock: isCertain ? "certain" : "perhaps" }
  return changesAt < Infinity ? { changesAt, readsClock: "no" } : undefined
}
