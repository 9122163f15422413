/**
 * A **load**: one run of a cached query's function. It collects what its result depends on: the tags of the rows that
 * it reads, those of the queries inside it, and the time at which it expires. It also holds the reason, if any, not to
 * store or share it.
 *
 * The loads **around** it are those of the queries that have called it. Triggers write each change into a **log** table
 * in PostgreSQL, and a **confirmation** is a query that reads the new changes from there. Confirmations and reads take
 * **sequence numbers** from one counter, and a read may use a cached result only after a confirmation with a higher
 * number. A load is **observed** if the SQL statements that it sends are recorded, to derive its tags from them.
 */
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Holder } from "../../cache/tags/Dependencies.ts"
import type * as QueryLoads from "../../cache/tags/QueryLoads.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import type { Rows } from "../../tables/declare/DeclaredTable.ts"
import type { KeyLookup } from "../../tables/derive/KeyLookup.ts"
import type { Recording } from "../../tables/observe/Recording.ts"
import * as Refusal from "../../tables/Refusal.ts"
import { type Log, tagsOf } from "../log/Log.ts"
import type { Position } from "../memory/History.ts"
import type { Content, Join, Moment } from "../memory/Memory.ts"
import * as Moments from "./Moments.ts"
import type { Spy } from "./Spy.ts"

/** What an audit's further run of a load learns from the queries inside it. */
export interface Rerun {
  /** True if it has read a query with `audit: false`, which may lag, so that a difference proves nothing. */
  isInconclusive: boolean
}

/** What a query's result passes on to the loads around it. */
interface Inherited {
  readonly tags: Iterable<string>
  readonly joins?: ReadonlyArray<Join> | undefined
  readonly isUnguarded?: boolean | undefined
}

const noColumns: ReadonlySet<string> = new Set()

const always = () => true

export class Load implements QueryLoads.QueryLoad {
  readonly log: Log | undefined
  readonly rerun: Rerun | undefined
  readonly _tag = "QueryLoad"
  /** The confirmation on which it relies. Without one, as in an outage, its value is not stored. */
  readonly position: Position | undefined
  /**
   * That confirmation's sequence number. Any later change counts against the result. The load's own start would be too
   * late, since the load may use cached results of inner queries that are only as new as the confirmation.
   */
  readonly asOf: number
  /**
   * A call that is sure to miss may load without waiting for a confirmation. This is then the call's sequence number,
   * so that the queries inside the load still wait for a later confirmation.
   */
  unconfirmedSince: number | undefined
  /** The load runs with its callers' services. This is false once those callers have left, and may have closed them. */
  hasOwner: () => boolean = always
  readonly tags = new Set<string>()
  /** The joins of its statements. `tags` lacks the joined rows, since only a further query can tell which they are. */
  joins: ReadonlyArray<Join> = []
  /** The quoted names of the tables that it has named itself. */
  readonly tables = new Set<string>()
  /** True if it has used something whose changes the log would not tell. Its value is then not stored. */
  isUnguarded = false
  /** True if it has itself read a table whose triggers do not work. */
  lacksTriggers = false
  /** Why its result is neither stored nor shared, if that is so and has a reason of its own. */
  refusal: Refusal.Refusal | undefined
  /**
   * True if no tags were derived from its statements, as when it has failed. The statements are passed to the loads
   * around it instead.
   */
  isPartial = false
  /** Whether its value changes with time, and so ends the values that are made of it. */
  isTimed = false
  /** The earliest expiry among the values that it has used, in milliseconds since 1970. */
  expiresAt = Infinity
  /** When it began, if it is observed. */
  began: Moment | undefined
  /**
   * The first timestamp in its rows that had not passed when it began. The function may have compared that timestamp
   * with the clock, as for an offer's end, so the result expires then.
   */
  nextTime: Moment | undefined
  /** The latest timestamp in its rows that had just passed. For a load around it, that may still have been ahead. */
  lastTime: number | undefined
  /** The arguments of the queries that it has called. They help to find duplicate loads, and times from the clock. */
  readonly innerArguments: Array<unknown> = []
  readonly #hasTtl: boolean
  /** The statements that it has sent, if it is observed. */
  recording: Recording | undefined
  /** Records which of its caller's services it reads, since their values become part of the cache key. */
  spy: Spy | undefined
  /** Gives the copy of its result. Copying begins inside the load, so that the result's getters are observed. */
  copy: Effect.Effect<unknown, unknown, unknown> | undefined
  /** Is told when it reads a further service. */
  onRead: (() => void) | undefined
  /** How many milliseconds it has taken, once it has ended. */
  millis = 0
  /** True if it has used another query. */
  hasInner = false
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  /** Notices when the load's fiber waits, and so may have written. Until then, inner queries share a confirmation. */
  group: ReadGroups.Group | undefined
  #beganAt = 0
  isRunning = false
  /** True if only its own caller may have its result. */
  isPrivate = false
  // A `GhostDB.store` that is read inside this load expects these two members, which its own loads have.
  hasDeclared = false
  readonly holder: Holder

  constructor(
    log: Log | undefined,
    { hasTtl, name }: { readonly name: string; readonly hasTtl: boolean },
    reliesOnConfirmation: boolean,
    rerun: Rerun | undefined
  ) {
    this.#hasTtl = hasTtl
    this.log = log
    this.rerun = rerun
    this.position = reliesOnConfirmation ? log?.follower.position : undefined
    this.asOf = this.position?.sequenceNumber ?? ReadGroups.tick()
    this.holder = { name, holdsTags: false, inheritsTags: false, lifetime: 0 }
  }

  /** Says that its function is about to run in this fiber, and takes on the rows that its query declares. */
  begin(fiber: Fiber.Fiber<unknown, unknown>, declared: ReadonlyArray<Rows>): void {
    this.fiber = fiber
    this.group = new ReadGroups.Group(fiber)
    this.#beganAt = this.group.since
    for (const rows of declared) this.follow(rows)
  }

  /**
   * The sequence number for an inner query in the load's own fiber. Until the load has waited, the query counts as
   * begun with the load's call, just before the confirmation `asOf`, and so needs no confirmation of its own.
   */
  sinceOfInner(fiber: Fiber.Fiber<unknown, unknown>): number {
    const since = this.group === undefined ? ReadGroups.tick() : ReadGroups.sinceIn(this.group, fiber)
    return since === this.#beganAt ? (this.unconfirmedSince ?? this.asOf - 1) : since
  }

  end(): void {
    this.isRunning = false
  }

  /** Makes its result depend on these rows. It is not cached if their table is not listed in the layer's options. */
  follow(rows: Omit<Rows, "_tag">): void {
    if (!this.isRunning || this.log === undefined) return
    const { table } = rows
    this.tables.add(table)
    // Without working triggers, no column is recorded, which gives the tags of the whole table.
    for (const tag of this.#tagsOf(this.log, rows) ?? rows.tagsFor(noColumns)) this.tags.add(tag)
    if (!this.log.tables.has(table)) this.refuse(Refusal.make("unlisted", table))
  }

  /**
   * Records a join. Only a further query, the key lookup, can tell which rows were joined. Until that has run, the join
   * has the tags of all rows that it may have read (`fallbackRows`).
   */
  join(lookup: KeyLookup): void {
    if (!this.isRunning || this.log === undefined) return
    const tags = new Set<string>()
    for (const rows of lookup.fallbackRows) for (const tag of this.#tagsOf(this.log, rows) ?? []) tags.add(tag)
    this.joins = [...this.joins, { lookup: lookup.pack(), tags: [...tags] }]
  }

  #tagsOf(log: Log, rows: Omit<Rows, "_tag">): ReadonlyArray<string> | undefined {
    const tags = tagsOf(log, rows)
    this.lacksTriggers ||= tags === undefined
    this.isUnguarded ||= this.lacksTriggers
    return tags
  }

  /** Inherits the tags and the expiry of a query inside it. */
  inherit({ isUnguarded = false, joins = [], tags }: Inherited, content?: Content): void {
    if (!this.isRunning) return
    if (joins.length > 0) this.joins = [...new Set([...this.joins, ...joins])]
    if (content !== undefined) this.endWith(content)
    this.hasInner = true
    for (const tag of tags) this.tags.add(tag)
    this.isUnguarded ||= isUnguarded
  }

  /** Inherits the expiry of an inner value. With its own `ttl`, it does so only if that value changes with time. */
  endWith({ expiresAt, isTimed = false, lastTime, nextTime }: Content): void {
    if (!this.isRunning) return
    this.endAt(nextTime)
    if (lastTime !== undefined) this.onTimes([lastTime])
    this.isTimed ||= isTimed
    if (isTimed || !this.#hasTtl) this.expiresAt = Math.min(this.expiresAt, expiresAt)
  }

  /** Takes the timestamps in rows that it has used, the first future one of which expires its value. */
  onTimes(times: ReadonlyArray<number>): void {
    if (!this.isRunning || this.began === undefined) return
    this.endAt(Moments.next(times, this.began))
    for (const time of times) if (time < this.began.real && time > (this.lastTime ?? 0)) this.lastTime = time
  }

  /** Ends its value at a time that it may have compared with the clock, whatever its `ttl`. */
  endAt(time: Moment | undefined): void {
    if (!this.isRunning || time === undefined) return
    this.nextTime = Moments.earlier(this.nextTime, time)
    this.expiresAt = Math.min(this.expiresAt, time.ofClock)
  }

  /** Is called when it reads a `GhostDB.store`, whose entries the log does not invalidate. */
  use(): void {
    this.refuse(Refusal.make("store"))
  }

  /** Keeps its value from being stored or shared, and so all values that are made of it. */
  refuse(refusal: Refusal.Refusal): void {
    if (!this.isRunning || this.log === undefined) return
    // This reason replaces one from `keepPrivate`. An outer query with the option `ttl` or `reads` might be cached
    // despite that one, but not despite this.
    if (!this.isUnguarded || this.refusal === undefined) this.refusal = refusal
    this.isUnguarded = true
    this.isPrivate = true
  }

  /** Keeps its own value from being stored or shared. */
  keepPrivate(refusal: Refusal.Refusal | undefined): void {
    this.isPrivate = true
    this.refusal ??= refusal
  }
}
