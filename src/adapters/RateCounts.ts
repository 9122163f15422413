/**
 * Rate-limit counts that the clients keep by themselves, without losing a change, on servers that can neither count nor
 * compare and set.
 *
 * Each version of a count has an id. Its successor is stored under that id by `add`, in an entry called a link: one
 * process wins, and the others go on from the winner's version. Nobody holds a lock, so a process that dies holds up
 * nobody.
 *
 * The winner also puts its version into a head, the entry where the next change begins to read. A head may lag, and
 * then the links lead on from it. There are two heads, written in turn, since a key of GhostDB's Go servers is absent
 * for a moment during a `put`.
 */
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import type { Backend } from "../core/backend/Backend.ts"
import * as Batch from "../core/backend/Batch.ts"
import * as FailOpen from "../core/backend/FailOpen.ts"
import type { KeyError, NoMoreServers } from "../core/model/GhostDBError.ts"
import { countAfter, type Found, isVersion, type Take, type Version } from "../core/model/RateCount.ts"
import { type Ttl, ttlForServer } from "../core/model/Ttl.ts"
import * as Fibers from "../core/runtime/Fibers.ts"

/** The servers answer, but a change cannot be made. */
export class NotCounted extends Data.TaggedError("NotCounted")<{ readonly message: string }> {}

export type CountError = NoMoreServers | KeyError | NotCounted

/**
 * A link stays for at least this many milliseconds, so that the `add` of a process that has just read the older version
 * still fails.
 */
const minLinkLife = 5000

/** After losing the race for this many milliseconds, a process asks the others to pause, for `maxPause` at most. */
const askForPauseAfter = 100
const maxPause = 500

/** The fewest attempts before a change is given up, even if the process was held up until its deadline. */
const minTries = 5

/**
 * The most links that `latest` follows from the newest head, when a server takes over the counting. There is a limit
 * because other clients may keep adding links.
 */
const maxLag = 3

export const headOf = (key: string, number: number) => `${key}:head${number % 2}`
const linkOf = (key: string, from: Version | undefined) => `${key}:after${from?.id ?? ""}`
const pauseOf = (key: string) => `${key}:pause`

const laterOf = (a: Version | undefined, b: unknown): Version | undefined =>
  isVersion(b) && b.number > (a?.number ?? 0) ? b : a

/** Reads a count's two heads, and gives the newer version, followed by the values of the keys in `others`. */
const read = (backend: Backend, key: string, ...others: ReadonlyArray<string>) =>
  backend.getMany([headOf(key, 0), headOf(key, 1), ...others], { fresh: true }).pipe(
    Effect.flatMap((results) => Effect.fromResult(Result.all(results))),
    Effect.map((values) => {
      const [even, odd, ...rest] = values.map((read): unknown => (read._tag === "Hit" ? read.value : undefined))
      return [laterOf(laterOf(undefined, even), odd), ...rest] as const
    })
  )

/** A link that this process has added: the count's `key`, the key of the link's `entry`, and its version's `number`. */
interface Link {
  readonly key: string
  readonly entry: string
  readonly number: number
}

/** Deletes the links that no reader needs, since a head has the same or a later version. The others expire by TTL. */
const sweep = (backend: Backend, links: ReadonlyArray<Link>) =>
  Effect.forEach(
    Object.entries(Arr.groupBy(links, ({ key }) => key)),
    ([key, links]) =>
      read(backend, key).pipe(
        Effect.map(([head]) => links.filter(({ number }) => number <= (head?.number ?? 0))),
        Effect.flatMap((passed) => backend.delete(passed.map(({ entry }) => entry))),
        Effect.ignore
      ),
    { concurrency: 128, discard: true }
  )

export interface RateCounts {
  /** Counts the rate limiter's calls (`takes`) on a key, in their order. Gives the count from before them. */
  readonly count: (key: string, takes: ReadonlyArray<Take>) => Effect.Effect<Found, CountError>
  readonly latest: (key: string) => Effect.Effect<Version | undefined, NoMoreServers | KeyError>
}

/** While the scope is open, a background fiber removes the links that the counts add. */
export const make = Effect.fnUntraced(function* (client: Backend): Effect.fn.Return<RateCounts, never, Scope.Scope> {
  // An outage must not look like an empty count, so these commands fail even if the client has `failOpen`.
  const backend = FailOpen.strict(client)
  const write = (command: "put" | "add", key: string, value: unknown, ttl: Ttl) =>
    Batch.only(backend[command]([{ key, value, ttl }]))
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope

  const links: Array<Link> = []
  let isSweeping = false
  const sweeping = Effect.gen(function* () {
    while (links.length > 0) yield* Effect.delay(sweep(backend, links.splice(0)), minLinkLife)
    isSweeping = false
  })
  const removeLater = (link: Link) => {
    links.push(link)
    if (isSweeping) return Effect.void
    isSweeping = true
    return Effect.asVoid(Fibers.forkIn(scope)(sweeping))
  }

  /**
   * Tries to store `next` as the successor of the version `from`, which was read at `readAt`. Returns `next` if this
   * process has won, and otherwise the later version from which to try again.
   */
  const append = Effect.fnUntraced(function* (key: string, from: Version | undefined, next: Version, readAt: number) {
    const entry = linkOf(key, from)
    const ttl = ttlForServer(Math.max(0, next.count.until - (yield* Clock.currentTimeMillis)))
    const result = yield* write("add", entry, next, ttl)
    // The link is read back to see who has won, since the result of `add` is not reliable: a reply may be lost, and
    // GhostDB's Go servers may accept two adds.
    const [head, link] = yield* read(backend, key, entry)
    const isOwn = isVersion(link) ? link.id === next.id : result === "STORED"
    if (!isOwn) {
      const latest = laterOf(laterOf(from, link), head)
      if (latest !== from) return latest
      return yield* new NotCounted({ message: "the cluster does not store the count: the key may be too long" })
    }
    yield* removeLater({ key, entry, number: next.number })
    // The `add` may have succeeded only because the true successor's link was removed. So if a head is as far as
    // `next`, the change is tried again from that head: if there was time for such a removal (`isLate`), or if the head
    // is of another chain of versions. `first` is the id of a chain's first version.
    const isLate = Fibers.now(clock) - readAt >= minLinkLife
    if (head !== undefined && head.number >= next.number && (isLate || head.first !== next.first)) return head
    if (laterOf(next, head) === next) yield* Effect.ignore(write("put", headOf(key, next.number), next, ttl))
    return next
  })

  const count = Effect.fnUntraced(function* (key: string, takes: ReadonlyArray<Take>) {
    const startedAt = Fibers.now(clock)
    let readAt = startedAt
    let [version, pauseUntil] = yield* read(backend, key, pauseOf(key))
    const pause = Number(pauseUntil) - (yield* Clock.currentTimeMillis)
    if (pause > 0 && pause <= maxPause) yield* Effect.sleep(pause)
    const tryingSince = Fibers.now(clock)
    for (let tries = 0; ; tries++) {
      const triedAt = Fibers.now(clock)
      const found: Found = { count: version?.count, now: yield* Clock.currentTimeMillis }
      const count = countAfter(takes, found.count, found.now)
      if (count === undefined || count === found.count) return found
      if (tries >= minTries && triedAt - startedAt > backend.context.deadline) {
        const message = "other processes were first until the deadline"
        if (!client.failsOpen) return yield* new NotCounted({ message })
        return yield* Effect.as(Effect.logWarning(`GhostDB rate limiter: calls pass uncounted: ${message}`), found)
      }
      const id = crypto.randomUUID()
      const next: Version = { id, first: version?.first ?? id, number: (version?.number ?? 0) + 1, count }
      version = yield* append(key, version, next, readAt)
      if (version === next) return found
      readAt = triedAt
      const time = Fibers.now(clock)
      // A process that keeps losing asks the others to pause, since it would never win if it is slower than they are.
      if (tries > 0 && time - tryingSince > askForPauseAfter) {
        const until = (yield* Clock.currentTimeMillis) + Math.min(3 * (time - triedAt), maxPause)
        yield* write("put", pauseOf(key), until, 1)
      }
    }
  })

  const latest = Effect.fnUntraced(function* (key: string) {
    let [version] = yield* read(backend, key)
    for (let links = 0; links < maxLag; links++) {
      const [head, link] = yield* read(backend, key, linkOf(key, version))
      const next = laterOf(laterOf(version, link), head)
      if (next === version) break
      version = next
    }
    return version
  })

  return { count, latest }
})
