/**
 * A **load** is one run of a cached query's function. This class collects what its result depends on: the **tags** that
 * name the rows which it has read, and the time at which it expires. The loads **around** it, those of the queries that
 * have called it, inherit both. The files that run and check a load set its public fields.
 *
 * Two flags keep a result from being stored:
 *
 * | set by                      | `isUnguarded` | `isPrivate` | waiting callers | the loads around it |
 * | --------------------------- | ------------- | ----------- | --------------- | ------------------- |
 * | a table that lacks triggers | yes           | no          | may share it    | are not stored      |
 * | {@link Load.keepPrivate}    | no            | yes         | load their own  | may be stored       |
 * | {@link Load.refuse}         | yes           | yes         | load their own  | are refused too     |
 *
 * A **confirmation** is a query for the new changes in PostgreSQL's log table. Confirmations and calls take sequence
 * numbers from one counter, and a call may use a cached result only after a confirmation with a higher number.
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

/** An **audit** checks a cached result by running its load again. This is what that run learns from inner queries. */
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
  readonly _tag = "QueryLoad"
  readonly log: Log | undefined
  readonly rerun: Rerun | undefined
  // A `GhostDB.store` that is read inside this load expects these two members, which its own loads have. Here `holder`
  // names the query and says that it takes no tags from stores, and `hasDeclared` that `dependsOn` has given it none.
  readonly holder: Holder
  hasDeclared = false

  // The run
  isRunning = false
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  /** The load runs with its callers' services. This is false once those callers have left, and may have closed them. */
  hasOwner: () => boolean = always
  /** The statements that it has sent, unless nobody needs its rows. */
  recording: Recording | undefined
  /** Records which of its caller's services it reads, since their values become part of the cache key. */
  spy: Spy | undefined
  onNewService: (() => void) | undefined
  /** Gives the copy of its result. Copying begins inside the load, so that the result's getters are observed. */
  copy: Effect.Effect<unknown, unknown, unknown> | undefined
  /** How many milliseconds it has taken, once it has ended. */
  millis = 0

  // How new it is
  /** The confirmation on which it relies. Without one, as in an outage, its value is not stored. */
  readonly position: Position | undefined
  /**
   * That confirmation's sequence number. Any later change counts against the result. The load's own start would be too
   * late, since the load may use cached results of inner queries that are only as new as the confirmation.
   */
  readonly asOf: number
  /** The sequence number of its call, if that was sure to miss, and so has not waited for a confirmation. */
  unconfirmedSince: number | undefined
  /** Gives inner queries their sequence number, which it renews whenever the fiber has waited, and may have written. */
  group: ReadGroups.Group | undefined
  #firstSinceOfGroup = 0

  // What it has read
  readonly tags = new Set<string>()
  /** The joins of its statements. `tags` lacks the joined rows, since only a further query can tell which they are. */
  joins: ReadonlyArray<Join> = []
  /** The quoted names of the tables that it has named itself. */
  readonly tables = new Set<string>()
  /** True if `tags` lacks the rows of its statements, as when it has failed. The loads around it get the statements. */
  lacksOwnTags = false
  /** Whether it has called another query, and the arguments, which help to find duplicate loads and clock reads. */
  hasInner = false
  readonly innerArguments: Array<unknown> = []

  // Why it is not stored
  /** True if it has used something whose changes the log would not tell. */
  isUnguarded = false
  /** True if only its own caller may have its result. */
  isPrivate = false
  /** These two name the cause, for statistics and warnings. */
  refusal: Refusal.Refusal | undefined
  lacksTriggers = false

  // When it expires
  readonly #hasTtl: boolean
  startTime: Moment | undefined
  /** The earliest expiry among the values that it has used, in milliseconds since 1970. */
  expiresAt = Infinity
  /** Whether its value changes with time, and so ends the values that are made of it. */
  isTimed = false
  /** The first timestamp in its rows after `startTime`. A comparison with the clock flips then, so the value ends. */
  nextTime: Moment | undefined
  /** The last one before `startTime`. An outer load that began before that time must expire at it. */
  lastTime: number | undefined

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
    this.#firstSinceOfGroup = this.group.since
    for (const rows of declared) this.follow(rows)
  }

  /**
   * The sequence number at which an inner query in the load's own fiber counts as begun. The group keeps its first
   * number until the fiber has waited, or for a second at most. Meanwhile a load that relies on confirmation 10 gives
   * 9, so that 10 serves the inner query too. If its call, say 12, has skipped its confirmation, it gives 12.
   * Afterwards the load may have written, so the group's new number makes the inner query wait for a new confirmation.
   */
  sinceOfInner(fiber: Fiber.Fiber<unknown, unknown>): number {
    const since = this.group === undefined ? ReadGroups.tick() : ReadGroups.sinceIn(this.group, fiber)
    return since === this.#firstSinceOfGroup ? (this.unconfirmedSince ?? this.asOf - 1) : since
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

  inherit({ isUnguarded = false, joins = [], tags }: Inherited, content?: Content): void {
    if (!this.isRunning) return
    if (joins.length > 0) this.joins = [...new Set([...this.joins, ...joins])]
    if (content !== undefined) this.inheritExpiry(content)
    this.hasInner = true
    for (const tag of tags) this.tags.add(tag)
    this.isUnguarded ||= isUnguarded
  }

  /** Inherits the expiry of an inner value. With its own `ttl`, it does so only if that value changes with time. */
  inheritExpiry({ expiresAt, isTimed = false, lastTime, nextTime }: Content): void {
    if (!this.isRunning) return
    this.expireAt(nextTime)
    if (lastTime !== undefined) this.onTimes([lastTime])
    this.isTimed ||= isTimed
    if (isTimed || !this.#hasTtl) this.expiresAt = Math.min(this.expiresAt, expiresAt)
  }

  /** Takes the timestamps in rows that it has used, the first future one of which expires its value. */
  onTimes(times: ReadonlyArray<number>): void {
    if (!this.isRunning || this.startTime === undefined) return
    this.expireAt(Moments.next(times, this.startTime))
    for (const time of times) if (time < this.startTime.real && time > (this.lastTime ?? 0)) this.lastTime = time
  }

  /** Ends its value at a time that it may have compared with the clock, whatever its `ttl`. */
  expireAt(time: Moment | undefined): void {
    if (!this.isRunning || time === undefined) return
    this.nextTime = Moments.earlier(this.nextTime, time)
    this.expiresAt = Math.min(this.expiresAt, time.ofClock)
  }

  /** Is called when it reads a `GhostDB.store`, whose entries the log does not invalidate. */
  use(): void {
    this.refuse(Refusal.make("store"))
  }

  refuse(refusal: Refusal.Refusal): void {
    if (!this.isRunning || this.log === undefined) return
    // Unless the load is unguarded already, this reason replaces one from `keepPrivate`. An outer query may be stored
    // despite that one, as with a `ttl` after a read of the clock, but never despite this one.
    if (!this.isUnguarded || this.refusal === undefined) this.refusal = refusal
    this.isUnguarded = true
    this.isPrivate = true
  }

  keepPrivate(refusal?: Refusal.Refusal): void {
    this.isPrivate = true
    this.refusal ??= refusal
  }
}
