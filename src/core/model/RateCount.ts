/**
 * The count of a rate limit, and what taking tokens does to it. Clients and nodes share this arithmetic, and
 * `redis/commands/RateLimitScript.ts` repeats it in Lua. All times are milliseconds, and points in time count from the
 * epoch.
 */
import { isRecord } from "./JsonCodec.ts"

/** The tokens taken in a window, or those left in a bucket, at the time `at`. It may be forgotten after `until`. */
export interface Count {
  readonly tokens: number
  readonly at: number
  readonly until: number
}

/**
 * The fixed window and the token bucket of Effect's rate limiter, each in the two variants that Effect's versions have.
 *
 * - `growingWindow`: each token makes the window longer.
 * - `window`: the first token opens a window of the full length. Without a limit, it grows.
 * - `bucket`: tokens are refilled at fixed intervals.
 * - `restingBucket`: like `bucket`, but the refill interval starts anew when a token is taken from the full bucket.
 */
const algorithms = ["growingWindow", "window", "bucket", "restingBucket"] as const

export type Algorithm = (typeof algorithms)[number]

/** One call of a rate limiter. */
export interface Take {
  readonly algorithm: Algorithm
  readonly tokens: number
  /** A bucket regains one token in so many milliseconds, and a window lasts this long for each token. */
  readonly interval: number
  /** The most tokens in a window or a bucket. It is absent if there is no limit. */
  readonly limit?: number | undefined
  /** Whether a bucket gives tokens that it does not have yet. */
  readonly allowOverflow: boolean
}

/**
 * The result of one call of a rate limiter. A window answers with the tokens taken and the time that it has left. A
 * bucket answers with the tokens left and the time since its last refill. Both include the tokens of a call that is
 * refused.
 */
export type Answer = readonly [tokens: number, millis: number]

type Taken = readonly [answer: Answer, next: Count | undefined]

const fromWindow = ({ algorithm, interval, limit, tokens }: Take, count: Count | undefined, now: number): Taken => {
  const open = count !== undefined && now < count.until ? count : { tokens: 0, at: now, until: now }
  const taken = open.tokens + tokens
  if (taken > (limit ?? Infinity) || tokens === 0) return [[taken, open.until - now], count]
  let { until } = open
  if (algorithm === "growingWindow" || limit === undefined) until += tokens * interval
  else if (until === now && tokens > 0) until += limit * interval
  return [[taken, until - now], { tokens: taken, at: now, until }]
}

const fromBucket = (take: Take, count: Count | undefined, now: number): Taken => {
  const { algorithm, allowOverflow, interval, limit, tokens } = take
  if (interval === 0 || limit === undefined) return [[(limit ?? Infinity) - tokens, 0], count]
  const last = count ?? { tokens: limit, at: now }
  // `last.at` may lie in the future, since the clock of the process that counted last may be ahead.
  const refills = Math.max(0, Math.floor((now - last.at) / interval))
  const held = Math.min(limit, last.tokens + refills)
  const at = algorithm === "restingBucket" && held === limit ? Math.max(now, last.at) : last.at + refills * interval
  const left = held - tokens
  const answer = [left, Math.max(0, now - at)] as const
  if (left < 0 && !allowOverflow) return [answer, count]
  return [answer, { tokens: left, at, until: at + Math.ceil(limit - left) * interval }]
}

/** Returns the answer to a call and the next count, which is the same object if nothing has changed. */
export const take = (take: Take, count: Count | undefined, now: number): Taken =>
  take.algorithm === "window" || take.algorithm === "growingWindow"
    ? fromWindow(take, count, now)
    : fromBucket(take, count, now)

export const countAfter = (takes: ReadonlyArray<Take>, count: Count | undefined, now: number): Count | undefined =>
  takes.reduce((count, one) => take(one, count, now)[1], count)

/** Converts the times of a count to a clock that is `millis` ahead. */
export const shifted = ({ at, tokens, until }: Count, millis: number): Count => ({
  tokens,
  at: at + millis,
  until: until + millis
})

/**
 * The count as it was before a batch of calls, and the time at which the batch was counted. The answer to each call can
 * be computed from these two.
 */
export interface Found {
  readonly count?: Count | undefined
  readonly now: number
}

/**
 * A count as it is stored. Each change makes a new version with a higher `number`. `first` is the `id` of the first
 * version in that chain.
 */
export interface Version {
  readonly id: string
  readonly first: string
  readonly number: number
  readonly count: Count
}

/** The largest number in a count or a call. Sums and products of such numbers stay finite, which JSON needs. */
export const maxNumber = 1e100

const isNumber = (u: unknown): u is number => typeof u === "number" && Math.abs(u) <= maxNumber

/** Further members must be numbers too: a count is written back as it is, which fails if it is nested too deeply. */
const isCount = (u: unknown): u is Count =>
  isRecord(u) && [u.tokens, u.at, u.until, ...Object.values(u)].every((member) => Number.isFinite(member))

export const isVersion = (u: unknown): u is Version =>
  isRecord(u) && typeof u.id === "string" && typeof u.first === "string" && isNumber(u.number) && isCount(u.count)

export const isTake = (u: unknown): u is Take =>
  isRecord(u) &&
  algorithms.some((name) => name === u.algorithm) &&
  isNumber(u.tokens) &&
  isNumber(u.interval) &&
  u.interval >= 0 &&
  (u.limit === undefined || (isNumber(u.limit) && u.limit > 0)) &&
  typeof u.allowOverflow === "boolean"
