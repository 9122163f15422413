/** Follows the log: each confirmation brings memory up to its snapshot. */
import * as Effect from "effect/Effect"
import { isTag as isDefinition } from "../../tables/catalog/Catalog.ts"
import { hasCode } from "../../tables/connection/Pool.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type * as Session from "../../tables/connection/Session.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import type { Deriver } from "../../tables/derive/Derive.ts"
import { type ChangedRow, plainOf } from "../memory/Conditions.ts"
import type { Position } from "../memory/History.ts"
import type { Memory } from "../memory/Memory.ts"
import * as Snapshot from "../memory/Snapshot.ts"
import { Catalog } from "./Catalog.ts"
import type { Declarations } from "./Declarations.ts"
import { Drops } from "./Drops.ts"
import type { Meter } from "./Meter.ts"
import type { Answer, Inspected, Note, Queries, Stamped } from "./Queries.ts"

/** Whether a note may be the cause of an error: it has a byte that UTF-8 lacks, or is too large or corrupt. */
const isOfNote = (error: unknown) => hasCode(error, /^(?:22|54|XX)\w{3}$/)

/** What the notes of one confirmation say of a tag. */
interface Changed {
  readonly xids: Array<number>
  readonly rows: Array<ChangedRow>
}

export class Follower {
  private readonly queries: Queries
  private readonly declarations: Declarations
  private readonly memory: Memory
  private readonly deriver: Deriver
  private readonly stampInterval: number
  /** The last confirmation that was applied. Memory is right as of its snapshot. */
  position: Position | undefined
  catalog: Catalog | undefined
  /** Whether confirmations can have tokens. Otherwise each has the stamps. */
  mayWatch = true
  readonly #drops: Drops
  /** When the last confirmation with stamps was sent, by the monotonic clock. */
  #stampedAt = -Infinity
  /** The same for the stamp of the definitions that derived rows rely on. */
  #refreshedAt = -Infinity

  /** The stamps also cover the triggers' functions, which no token does. So they expire, after `stampInterval` milliseconds. */
  constructor(
    queries: Queries,
    declarations: Declarations,
    memory: Memory,
    deriver: Deriver,
    meter: Meter,
    stampInterval: number
  ) {
    this.queries = queries
    this.declarations = declarations
    this.memory = memory
    this.deriver = deriver
    this.stampInterval = stampInterval
    this.#drops = new Drops(declarations, memory, meter)
  }

  /** Sends a confirmation and applies its answer. A failure changes nothing, so the next one covers the gap (rule 8). */
  advance(ticket: number): Session.Query<Answer> {
    const answered = Effect.catch(this.#ask(this.position?.snapshot.text), (error) => {
      // The stamps may have changed before an inspection failed, or the function for tokens may be gone.
      this.#stampedAt = -Infinity
      // Such a note would fail each later confirmation too. Without a snapshot there are no notes, and all is dropped.
      return isOfNote(error) ? this.#stamping(this.queries.inspect(undefined)) : Effect.fail(error)
    })
    return Effect.map(
      Effect.flatMapEager(answered, (answer) => this.#refreshing(answer)),
      (answer) => {
        this.#apply(answer, { ticket, snapshot: Snapshot.parse(answer.snapshot) })
        return answer
      }
    )
  }

  /** Rule 10: passes an answer on when the views and functions have been checked, if that is due. */
  #refreshing(answer: Answer | Inspected): Session.Query<Answer | Inspected> {
    const sentAt = RealTime.now()
    if (!("working" in answer) && sentAt - this.#refreshedAt < this.stampInterval) return Effect.succeed(answer)
    // After a failure, the answer is not applied, although its stamps may have changed.
    const stampedAt = this.#stampedAt
    this.#stampedAt = -Infinity
    return Effect.map(this.deriver.refresh, () => {
      this.#stampedAt = stampedAt
      this.#refreshedAt = sentAt
      return answer
    })
  }

  #ask(seen: string | undefined): Session.Query<Answer | Inspected> {
    const { catalog, queries } = this
    if (catalog === undefined || seen === undefined) return this.#stamping(queries.inspect(seen))
    if (!this.mayWatch || RealTime.now() - this.#stampedAt >= this.stampInterval) return this.#compare(catalog, seen)
    return Effect.flatMap(queries.confirm(seen, catalog.inspected.members), (answer) => {
      if (!catalog.isOfEpoch(answer)) return this.#stamping(queries.inspect(seen))
      // A new token may be younger than its answer's snapshot, so the stamps need a query of their own.
      return catalog.tokens.use(answer.token) ? Effect.succeed(answer) : this.#compare(catalog, seen, answer.token)
    })
  }

  /** Confirms with the stamps, and inspects the triggers if those have changed. Otherwise they vouch for the token. */
  #compare(catalog: Catalog, seen: string, token?: string): Session.Query<Answer | Inspected> {
    return Effect.flatMap(this.#stamping(this.queries.stamp(seen)), (answer) => {
      if (!catalog.holdsFor(answer)) return this.#stamping(this.queries.inspect(seen))
      if (token !== undefined) catalog.tokens.set(token, true)
      return Effect.succeed(answer)
    })
  }

  #stamping<A extends Stamped>(query: Session.Query<A>): Session.Query<A> {
    const sentAt = RealTime.now()
    return Effect.map(query, (answer) => {
      this.#stampedAt = sentAt
      this.mayWatch = answer.mayWatch
      return answer
    })
  }

  #apply(answer: Answer | Inspected, position: Position): void {
    const before = this.catalog
    if ("working" in answer) {
      this.catalog = new Catalog(this.declarations, answer)
      if (before?.isOfEpoch(answer)) this.deriver.checkPlans()
      else this.deriver.forgetPlans()
    }
    const changed = this.#tagsOf(answer.notes ?? [])
    for (const [tag, { rows, xids }] of changed) this.memory.expire(tag, xids, position, rows)
    const outdated = this.deriver.takeOutdated()
    const isRedefined = outdated.some((tag) => this.memory.has(tag))
    for (const tag of outdated) this.memory.expire(tag, [], position)
    this.#drops.apply(answer, position, [before, this.catalog], changed.keys(), isRedefined)
    this.position = position
  }

  /** The epoch of a shared entry with these tags, or undefined if this process cannot vouch for one of them. */
  epochOf(tags: ReadonlyArray<string>, catalog = this.catalog): string | undefined {
    const isCurrent = tags.every((tag) => !isDefinition(tag) || this.deriver.isCurrent(tag))
    const epoch = isCurrent ? catalog?.epochOf(tags.filter((tag) => !isDefinition(tag))) : undefined
    // A process that knows no conditions would hear of no change of such a tag, so it must not accept the entry.
    return epoch !== undefined && tags.some((tag) => plainOf(tag) !== tag) ? `${epoch} conditions` : epoch
  }

  /** The plain tags that some notes expire. The notes of other declarations concern no entry here. */
  #tagsOf(notes: ReadonlyArray<Note>): ReadonlyMap<string, Changed> {
    const changed = new Map<string, Changed>()
    for (const [rule, xid, data] of notes) {
      for (const table of this.declarations.tablesOf(rule)) {
        for (const json of Array.isArray(data) ? data : [data]) {
          const tags = TableTags.expired(table, json, []).map((tag) => tag.toWellFormed())
          const row = { tags, kept: this.catalog?.keptBy(rule, json) }
          for (const tag of tags) {
            const { rows, xids } = changed.getOrInsertComputed(tag, () => ({ xids: [], rows: [] }))
            rows.push(row)
            if (xids.at(-1) !== xid) xids.push(xid)
          }
        }
      }
    }
    return changed
  }
}
