/**
 * Keeps the cached results up to date with the log, in which triggers write a change record for changed rows. A
 * **confirmation** asks for those of all transactions that have ended since the last one's snapshot. **Once its answer
 * is applied, memory is right as of its snapshot.**
 *
 * DDL leaves no record, but changes a table's **catalog version**. Reading that is expensive, so a confirmation returns
 * a cheap **DDL marker**, which changes with any DDL on a declared table. After an `ALTER TABLE todos`:
 *
 * 1. A confirmation returns an unknown marker, so a second one reads the catalog versions.
 * 2. That of `todos` differs, so a third also inspects the triggers.
 * 3. Its answer is applied: its records expire their tags, and `Drops.ts` drops the entries of `todos`.
 *
 * Once a second, a marker of all definitions is checked too, which covers views and functions. An answer's **epoch**
 * changes with a restart of PostgreSQL or a lost record, which drops all entries.
 */
import * as Effect from "effect/Effect"
import { isTag as isDefinition } from "../../tables/catalog/Catalog.ts"
import { hasCode } from "../../tables/connection/Pool.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type * as Session from "../../tables/connection/Session.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import type { Deriver } from "../../tables/derive/Derive.ts"
import type { Position } from "../memory/History.ts"
import type { Memory } from "../memory/Memory.ts"
import * as Snapshot from "../memory/Snapshot.ts"
import { type ChangedRow, plainOf } from "../memory/TagConditions.ts"
import type { Declarations } from "./Declarations.ts"
import { Drops } from "./Drops.ts"
import { Catalog } from "./InspectedCatalog.ts"
import type { Meter } from "./Meter.ts"
import type { Answer, ChangeRecord, Inspected, Queries, WithVersions } from "./Queries.ts"

/** Whether a change record may be the cause of an error: it has a byte that UTF-8 lacks, or is too large or corrupt. */
const mayBeCausedByRecord = (error: unknown) => hasCode(error, /^(?:22|54|XX)\w{3}$/)

const isInspection = (answer: Answer | Inspected): answer is Inspected => "working" in answer

/** What the change records of one confirmation say of a tag. */
interface Changed {
  readonly xids: Array<number>
  readonly rows: Array<ChangedRow>
}

export class Follower {
  private readonly queries: Queries
  private readonly declarations: Declarations
  private readonly memory: Memory
  private readonly deriver: Deriver
  private readonly checkInterval: number
  /** The last confirmation that was applied. Memory is right as of its snapshot. */
  position: Position | undefined
  catalog: Catalog | undefined
  /** Whether the database can give DDL markers. Otherwise each confirmation reads the catalog versions. */
  mayWatch = true
  readonly #drops: Drops
  /** When the last check of all definitions began, by the monotonic clock. A failure resets it. */
  #checkedAt = -Infinity

  /** `deriver` derives tags from query plans, and tracks the definitions, which are checked each `checkInterval` ms. */
  constructor(
    queries: Queries,
    declarations: Declarations,
    memory: Memory,
    deriver: Deriver,
    meter: Meter,
    checkInterval: number
  ) {
    this.queries = queries
    this.declarations = declarations
    this.memory = memory
    this.deriver = deriver
    this.checkInterval = checkInterval
    this.#drops = new Drops(declarations, memory, meter)
  }

  /**
   * Sends a confirmation and applies its answer. A failure changes nothing, so the next one covers the gap. If the
   * check of all definitions is due, it first reads their marker, and reads the definitions only if that is new.
   */
  advance(sequenceNumber: number): Session.Query<Answer> {
    const [sentAt, { catalog, deriver }] = [RealTime.now(), this]
    if (sentAt - this.#checkedAt < this.checkInterval) return this.#advance(sequenceNumber, sentAt, false)
    const version = deriver.version()
    if (catalog === undefined || version === undefined || !this.mayWatch || this.#checkedAt === -Infinity)
      return this.#advance(sequenceNumber, sentAt, true)
    return Effect.flatMap(this.queries.markerOfAll(), (marker) => {
      // `catalog` remembers (trusts) the markers under which a full check has found nothing changed. A definition may
      // return to an earlier state, so this marker counts only together with the version of the catalog that the
      // deriver has read.
      const checked = `${version} ${marker}`
      if (catalog.trusts(checked)) {
        this.#checkedAt = sentAt
        // The deriver's catalog is still current, so it need not read that again.
        deriver.renew(sentAt)
        return this.#advance(sequenceNumber, sentAt, false)
      }
      return Effect.map(this.#advance(sequenceNumber, sentAt, true), (answer) => {
        if (marker !== undefined && deriver.version() === version) catalog.trust(checked)
        return answer
      })
    })
  }

  /** With `checksAll`, it reads the catalog versions whatever the marker is, and checks the views and functions. */
  #advance(sequenceNumber: number, sentAt: number, checksAll: boolean): Session.Query<Answer> {
    return Effect.matchEffect(this.#ask(checksAll), {
      onSuccess: (answer) => this.#finish(answer, sequenceNumber, sentAt, checksAll),
      onFailure: (error) => {
        // The next attempt skips `markerOfAll`, since the SQL function that it calls may be gone. Also, after a query
        // without an answer, the session sets a timeout on the server until a query is answered. `markerOfAll` may
        // succeed while the log is locked, and the confirmation after it would then wait without that timeout.
        this.#checkedAt = -Infinity
        if (!mayBeCausedByRecord(error)) return Effect.fail(error)
        // Such a record would fail each later confirmation too. So this asks for no records, which drops all entries.
        return Effect.flatMap(this.queries.inspect(undefined), (answer) =>
          this.#finish(answer, sequenceNumber, sentAt, true)
        )
      }
    })
  }

  /** Sends the cheapest confirmation that will do. `members` are the tables that the DDL marker covers. */
  #ask(checksAll: boolean): Session.Query<Answer | Inspected> {
    const [{ catalog, queries }, lastSnapshot] = [this, this.position?.snapshot.text]
    if (catalog === undefined || lastSnapshot === undefined) return queries.inspect(lastSnapshot)
    if (checksAll || !this.mayWatch) return this.#compare(catalog, lastSnapshot)
    const { epoch, members } = catalog.inspected
    return Effect.flatMap(queries.confirm(lastSnapshot, epoch, members), ({ answer, marker }) => {
      if (answer !== undefined && !catalog.hasSameEpoch(answer)) return queries.inspect(lastSnapshot)
      // A new marker may be younger than its answer's snapshot, so the versions need a query of their own.
      if (!catalog.trusts(marker)) return this.#compare(catalog, lastSnapshot, marker)
      // Without an answer, nothing has been committed since the last snapshot. `notes` are the change records.
      return Effect.succeed(answer ?? { epoch, snapshot: lastSnapshot, notes: [], due: false })
    })
  }

  /** Confirms with the catalog versions. If they have changed, it inspects the triggers, and else trusts the marker. */
  #compare(catalog: Catalog, lastSnapshot: string, marker?: string): Session.Query<Answer | Inspected> {
    return Effect.flatMap(this.queries.versions(lastSnapshot), (answer) => {
      if (!catalog.isCurrentFor(answer)) return this.queries.inspect(lastSnapshot)
      if (marker !== undefined) catalog.trust(marker)
      return Effect.succeed(answer)
    })
  }

  /** Applies an answer. After a full check or an inspection, the deriver first reads the definitions again. */
  #finish(
    answer: Answer | Inspected,
    sequenceNumber: number,
    sentAt: number,
    checksAll: boolean
  ): Session.Query<Answer> {
    const apply = () => {
      const last = this.position?.snapshot
      this.#apply(answer, {
        sequenceNumber,
        snapshot: last?.text === answer.snapshot ? last : Snapshot.parse(answer.snapshot)
      })
      return answer
    }
    if (!checksAll && !isInspection(answer)) return Effect.succeed(apply())
    return Effect.map(this.deriver.refresh, () => {
      this.#checkedAt = sentAt
      return apply()
    })
  }

  #apply(answer: Answer | WithVersions | Inspected, position: Position): void {
    const before = this.catalog
    if ("mayWatch" in answer) this.mayWatch = answer.mayWatch
    if (isInspection(answer)) {
      this.catalog = new Catalog(this.declarations, answer)
      // In the same epoch, only the statements on changed tables are planned again. Otherwise all statements are.
      if (before?.hasSameEpoch(answer)) this.deriver.checkPlans()
      else this.deriver.forgetPlans()
    }
    const changed = this.#tagsOf(answer.notes ?? [])
    for (const [tag, { rows, xids }] of changed) this.memory.expire(tag, xids, position, rows)
    // Entries also have tags for the definitions, such as views and functions, that their statements use.
    const outdated = this.deriver.takeOutdated()
    const isRedefined = outdated.some((tag) => this.memory.has(tag))
    for (const tag of outdated) this.memory.expire(tag, [], position)
    this.#drops.apply(answer, position, [before, this.catalog], changed.keys(), isRedefined)
    this.position = position
  }

  /**
   * The epoch that an entry with these tags must have to be shared among processes, or undefined if this process cannot
   * vouch for one of them.
   */
  epochOf(tags: ReadonlyArray<string>, catalog = this.catalog): string | undefined {
    const isCurrent = tags.every((tag) => !isDefinition(tag) || this.deriver.isCurrent(tag))
    const epoch = isCurrent ? catalog?.epochOf(tags.filter((tag) => !isDefinition(tag))) : undefined
    // A tag may have a condition, such as the columns that its query has read, so that only some changes of its rows
    // expire it. A process that knows no conditions would hear of no change of such a tag, so it must not accept the
    // entry.
    return epoch !== undefined && tags.some((tag) => plainOf(tag) !== tag) ? `${epoch} conditions` : epoch
  }

  /**
   * The tags, without conditions, that some change records expire. Records of tables that only other layers declare
   * concern no entry here. A row's `kept` has the columns that its update has certainly not changed.
   */
  #tagsOf(records: ReadonlyArray<ChangeRecord>): ReadonlyMap<string, Changed> {
    const changed = new Map<string, Changed>()
    for (const [rule, xid, data] of records) {
      for (const table of this.declarations.tableTagsOf(rule)) {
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
