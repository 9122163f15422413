/**
 * A small state that many processes change without losing a change, on servers that have no compare-and-set.
 *
 * Each version has an id, and its successor is stored under that id by `add`: one process wins, and the others go on
 * from the winner's version. Nobody holds a lock, so a process that dies holds up nobody.
 *
 * The winner also puts its version into a head, where the next change begins. Heads may lag: the links lead on from
 * there. There are two, written in turn, since a key of GhostDB's own servers is absent for a moment during a `put`.
 */
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Schema from "effect/Schema"
import type { Backend } from "../backend/Backend.js"
import * as Batch from "../backend/Batch.js"
import { fromEither } from "../model/fromEither.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import { type Ttl, ttlForServer } from "../model/Ttl.js"
import * as Fibers from "../runtime/Fibers.js"

const Count = Schema.Struct({ tokens: Schema.Number, at: Schema.Number, until: Schema.Number })

/** A number of tokens at a time. After `until`, it may be forgotten. Times are milliseconds since the epoch. */
export type Count = typeof Count.Type

/** `first` is the id of the first version that it descends from. */
const Version = Schema.Struct({ id: Schema.String, first: Schema.String, number: Schema.Number, count: Count })
type Version = typeof Version.Type

const isVersion = Schema.is(Version)

/** Gives an answer and the next count, or the same count if nothing changes. It may be called several times. */
export type Change<A> = (count: Count | undefined, now: number) => readonly [answer: A, next: Count | undefined]

/** The servers answer, but a change cannot be made. */
export class NotCounted extends Data.TaggedError("NotCounted")<{ readonly message: string }> {}

export type CountError = NoMoreServers | KeyError | NotCounted

/** For how many milliseconds a link stays at least: a process that has read its predecessor must run into it. */
const linksStay = 5000

/** After so many milliseconds of losing, a process asks the others for a pause, which lasts `maxPause` at most. */
const patience = 100
const maxPause = 500

/** A process that was held up until the deadline has not lost yet. */
const minTries = 5

const headOf = (key: string, number: number) => `${key}:head${number % 2}`
const linkOf = (key: string, from: Version | undefined) => `${key}:after${from?.id ?? ""}`
const pauseOf = (key: string) => `${key}:pause`

const later = (a: Version | undefined, b: unknown): Version | undefined =>
  isVersion(b) && b.number > (a?.number ?? 0) ? b : a

/** Reads the later head of a key, and other entries with it. */
const read = (backend: Backend, key: string, ...others: ReadonlyArray<string>) =>
  backend.getMany([headOf(key, 0), headOf(key, 1), ...others], { fresh: true }).pipe(
    Effect.flatMap((results) => fromEither(Either.all(results))),
    Effect.map((values) => {
      const [even, odd, ...rest] = values.map((read): unknown => (read._tag === "Hit" ? read.value : undefined))
      return [later(later(undefined, even), odd), ...rest] as const
    })
  )

/** A link that this process has added. */
interface Link {
  readonly key: string
  readonly entry: string
  readonly number: number
}

/** Removes the links that the heads have passed. The others end with their TTL. */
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

/** Returns a function that changes the count of a key. Its links are removed for as long as the scope is open. */
export const make = Effect.fnUntraced(function* (backend: Backend) {
  const write = (command: "put" | "add", key: string, value: unknown, ttl: Ttl) =>
    Batch.only(backend[command]([{ key, value, ttl }]))
  const clock = yield* Effect.clock
  const scope = yield* Effect.scope

  const links: Array<Link> = []
  let isSweeping = false
  const sweeping = Effect.gen(function* () {
    while (links.length > 0) yield* Effect.delay(sweep(backend, links.splice(0)), linksStay)
    isSweeping = false
  })
  const removeLater = (link: Link) => {
    links.push(link)
    if (isSweeping) return Effect.void
    isSweeping = true
    return Effect.asVoid(Fibers.forkIn(scope)(sweeping))
  }

  /** Tries to store the successor of a version that was read at `readAt`. Returns it, or the version to go on from. */
  const append = Effect.fnUntraced(function* (key: string, from: Version | undefined, next: Version, readAt: number) {
    const entry = linkOf(key, from)
    const ttl = ttlForServer(Math.max(0, next.count.until - (yield* Clock.currentTimeMillis)))
    const result = yield* write("add", entry, next, ttl)
    // The entry tells who has won, not the result: a reply may be lost, and GhostDB's own servers may accept two adds.
    const [head, link] = yield* read(backend, key, entry)
    const isOwn = isVersion(link) ? link.id === next.id : result === "STORED"
    if (!isOwn) {
      const latest = later(later(from, link), head)
      if (latest !== from) return latest
      return yield* new NotCounted({ message: "the cluster does not store the count: the key may be too long" })
    }
    yield* removeLater({ key, entry, number: next.number })
    // The place may have been free only because the true successor was removed.
    const isLate = Fibers.now(clock) - readAt >= linksStay
    if (head !== undefined && head.number >= next.number && (isLate || head.first !== next.first)) return head
    if (later(next, head) === next) yield* Effect.ignore(write("put", headOf(key, next.number), next, ttl))
    return next
  })

  return <A>(key: string, change: Change<A>): Effect.Effect<A, CountError> =>
    Effect.gen(function* () {
      const startedAt = Fibers.now(clock)
      let readAt = startedAt
      let [version, pauseUntil] = yield* read(backend, key, pauseOf(key))
      const pause = Number(pauseUntil) - (yield* Clock.currentTimeMillis)
      if (pause > 0 && pause <= maxPause) yield* Effect.sleep(pause)
      const tryingSince = Fibers.now(clock)
      for (let tries = 0; ; tries++) {
        const triedAt = Fibers.now(clock)
        const [answer, count] = change(version?.count, yield* Clock.currentTimeMillis)
        if (count === undefined || count === version?.count) return answer
        if (tries >= minTries && triedAt - startedAt > backend.context.deadline) {
          return yield* new NotCounted({ message: "other processes were first until the deadline" })
        }
        const id = crypto.randomUUID()
        const next: Version = { id, first: version?.first ?? id, number: (version?.number ?? 0) + 1, count }
        version = yield* append(key, version, next, readAt)
        if (version === next) return answer
        readAt = triedAt
        const time = Fibers.now(clock)
        // Otherwise a process that is slower than the others would never win.
        if (tries > 0 && time - tryingSince > patience) {
          const until = (yield* Clock.currentTimeMillis) + Math.min(3 * (time - triedAt), maxPause)
          yield* write("put", pauseOf(key), until, 1)
        }
      }
    })
})
