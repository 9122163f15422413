/**
 * Lets near caches tell each other of their writes where the nodes cannot report them. The board is one cache entry
 * with a list of notices, each naming the keys that a process wrote in the last few seconds. Each process polls the
 * entry, and rewrites it whenever one of its own notices is missing. So the board needs no atomic command and no common
 * clock, and the entry may be lost at any time.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import type { Backend } from "../core/backend/Backend.ts"
import * as Batch from "../core/backend/Batch.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import { type Report, trustTime } from "./NodeWrites.ts"

/** The mean time between two reads, in milliseconds. */
const interval = 100

/**
 * How long a notice stays on the board, in milliseconds. A process that has not read the board for half of this time
 * drops all its entries.
 */
const noticeTime = 2 * trustTime

/** The most characters of all keys on the board. More keys count as a write of everything. */
const maxCharacters = 64 * 1024

/** The keys of a notice, or `null` for all keys. */
type Keys = ReadonlyArray<string> | null

interface Notice {
  readonly keys: Keys
  readonly isOwn: boolean
  /** The notice belongs on the board until this time of the monotonic clock. */
  until: number
}

const sizeOf = (keys: Keys): number => keys?.reduce((size, key) => size + key.length + 3, 0) ?? 0

export class NoticeBoard {
  private readonly backend: Backend
  private readonly clock: Clock.Clock
  private readonly report: (report: Report) => void
  /** The keys that this process has written and not yet put into a notice, or `null` for all keys. */
  #unposted: Set<string> | null = new Set()
  #characters = 0
  /** The notice that was written last, until it is seen on the board. */
  #posted: readonly [id: string, keys: Keys] | undefined
  readonly #seen = new Map<string, Notice>()
  /** Until this time of the monotonic clock, the last poll lets the near cache answer from memory. */
  #trustedUntil = -Infinity
  readonly #isBoard = Schema.is(
    Schema.Array(Schema.Struct({ id: Schema.String, keys: Schema.NullOr(Schema.Array(Schema.String)) }))
  )

  constructor(backend: Backend, clock: Clock.Clock, report: (report: Report) => void) {
    this.backend = backend
    this.clock = clock
    this.report = report
  }

  /** Records keys that this process has written, for its next notice. */
  add(keys: Keys): void {
    this.#characters += sizeOf(keys)
    if (keys === null || this.#characters > maxCharacters) this.#unposted = null
    else for (const key of keys) this.#unposted?.add(key)
  }

  run(): Effect.Effect<never> {
    // The pause is random, so that two processes do not overwrite each other every time.
    const pause = Effect.flatMap(Random.next, (chance) => Effect.sleep(interval * (0.5 + chance)))
    return Effect.forever(Effect.andThen(this.#poll(), pause))
  }

  /** Posts the last writes of a process that is ending, in at most `tries` polls, unless the board is out of reach. */
  leave(tries = 5): Effect.Effect<void> {
    return Effect.suspend(() => {
      const isDone = this.#unposted?.size === 0 && this.#posted === undefined
      if (isDone || tries === 0 || Fibers.now(this.clock) > this.#trustedUntil) return Effect.void
      return Effect.andThen(this.#poll(), this.leave(tries - 1))
    })
  }

  #poll(): Effect.Effect<void> {
    const { backend, clock } = this
    const poll = Effect.suspend(() => {
      const sentAt = Fibers.now(clock)
      return Effect.flatMap(backend.get(ReservedKeys.notices, { fresh: true, strict: true }), (found) => {
        const json: unknown = found._tag === "Hit" ? found.value : null
        const board = new Map(this.#isBoard(json) ? json.map(({ id, keys }) => [id, keys]) : [])
        const now = Fibers.now(clock)
        const news = this.#read(board, now)
        // After too long a gap between two polls, notices may have come and gone, so all keys count as written.
        const keys = now > this.#trustedUntil || news.includes(null) ? null : news.flatMap((keys) => keys ?? [])
        this.#trustedUntil = sentAt + trustTime - 2 * interval
        // The near cache drops these keys, and may serve the others until that time. Only a node's report has `owed`.
        this.report({ _tag: "Told", keys, until: this.#trustedUntil, owed: [] })
        const next = this.#nextBoard(board, now)
        if (next === undefined) return Effect.void
        const entry = { key: ReservedKeys.notices, value: next, ttl: 86_400 }
        return Effect.asVoid(Batch.only(backend.put([entry], { strict: true })))
      })
    })
    const silent = Effect.sync(() => this.report({ _tag: "Silent" }))
    return Effect.catch(poll, () => silent)
  }

  /**
   * Records the notices on the board as seen, and returns the keys of the new ones from other processes. If this
   * process's last notice is missing, its keys are queued again.
   */
  #read(board: ReadonlyMap<string, Keys>, now: number): ReadonlyArray<Keys> {
    const news: Array<Keys> = []
    for (const [id, keys] of board) {
      if (this.#seen.has(id)) continue
      const isOwn = id === this.#posted?.[0]
      this.#seen.set(id, { keys, isOwn, until: now + noticeTime })
      if (!isOwn) news.push(keys)
    }
    for (const [id, { until }] of this.#seen) if (until + noticeTime < now && !board.has(id)) this.#seen.delete(id)
    if (this.#posted !== undefined && !board.has(this.#posted[0])) this.add(this.#posted[1])
    this.#posted = undefined
    return news
  }

  /** The list of notices that this process should write as the new board, or undefined if no write is needed. */
  #nextBoard(board: ReadonlyMap<string, Keys>, now: number) {
    const current = [...this.#seen].filter(([, { until }]) => until > now)
    const notices = current.map(([id, { keys }]) => ({ id, keys }))
    if (this.#unposted?.size === 0) {
      const isMissing = current.some(([id, { isOwn }]) => isOwn && !board.has(id))
      return isMissing || (current.length === 0 && board.size > 0) ? notices : undefined
    }
    const size = notices.reduce((size, { id, keys }) => size + id.length + sizeOf(keys), this.#characters)
    const keys = this.#unposted === null || size > maxCharacters ? null : [...this.#unposted]
    const id = crypto.randomUUID().slice(-12)
    this.#posted = [id, keys]
    this.#unposted = new Set()
    this.#characters = 0
    if (keys !== null) return [...notices, { id, keys }]
    // A notice of all keys takes the place of the others.
    for (const [, notice] of current) notice.until = now
    return [{ id, keys }]
  }
}
