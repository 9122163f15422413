/**
 * Keeps the cached results up to date with the log, in which triggers write a change record for changed rows. A
 * **confirmation** asks for those of all transactions that have ended since the last one's snapshot. **Once its answer
 * is applied, memory is right as of its snapshot.** An answer's **epoch** changes with a restart of PostgreSQL or a
 * lost record, which drops all entries.
 *
 * DDL leaves no record, but changes a table's **catalog version**. Reading that is expensive, so a confirmation returns
 * a cheap **DDL marker**, which changes with any DDL on a declared table. After an `ALTER TABLE todos`:
 *
 * 1. A confirmation returns an unknown marker, so a second one reads the catalog versions.
 * 2. That of `todos` differs, so a third also inspects the triggers, which gives a new `catalog`.
 * 3. Its answer is applied: its records expire their tags, and `Drops.ts` drops the entries of `todos`.
 *
 * Results also depend on other **definitions**, such as views and functions, and have a tag for each. The `deriver`,
 * which finds a statement's tags from its query plan, keeps a copy of them, and `refresh` updates that. This is due
 * only once a second, and a second marker, `markerOfAll`, can save it. `catalog` remembers both kinds of marker.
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

/** What a confirmation checks for DDL: only the declared tables, or all definitions. */
type Check = "tables" | "all"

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
  /** What the last inspection has found of the declared tables. It also has the markers that show no change since. */
  catalog: Catalog | undefined
  /** Whether the database can give DDL markers. Otherwise each confirmation reads the catalog versions. */
  hasMarkers = true
  readonly #drops: Drops
  /** When the last check of all definitions began, by the monotonic clock. A failure resets it. */
  #checkedAt = -Infinity

  /** `checkInterval` is the time between two checks of all definitions, in milliseconds. */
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

  /** Sends a confirmation and applies its answer. A failure changes nothing, so the next one covers the gap. */
  advance(sequenceNumber: number): Session.Query<Answer> {
    const [sentAt, { catalog, deriver }] = [RealTime.now(), this]
    if (sentAt - this.#checkedAt < this.checkInterval) return this.#confirm(sequenceNumber, sentAt, "tables")
    const versionOfCopy = deriver.version()
    if (catalog === undefined || versionOfCopy === undefined || !this.hasMarkers || this.#checkedAt === -Infinity)
      return this.#confirm(sequenceNumber, sentAt, "all")
    // The check of all definitions is due. If an earlier one has found no change under the same marker, it is enough
    // to tell the deriver, by `renew`, that its copy is still current.
    return Effect.flatMap(this.queries.markerOfAll(), (marker) => {
      // A definition may return to an earlier state, so the marker counts only together with the deriver's copy.
      const markerOfDefinitions = `${versionOfCopy} ${marker}`
      if (catalog.trusts(markerOfDefinitions)) {
        this.#checkedAt = sentAt
        deriver.renew(sentAt)
        return this.#confirm(sequenceNumber, sentAt, "tables")
      }
      return Effect.map(this.#confirm(sequenceNumber, sentAt, "all"), (answer) => {
        if (marker !== undefined && deriver.version() === versionOfCopy) catalog.trust(markerOfDefinitions)
        return answer
      })
    })
  }

  #confirm(sequenceNumber: number, sentAt: number, check: Check): Session.Query<Answer> {
    return Effect.matchEffect(this.#send(check), {
      onSuccess: (answer) => this.#receive(answer, sequenceNumber, sentAt, check),
      onFailure: (error) => {
        // The next attempt skips `markerOfAll`, for two reasons. Its SQL function may be gone. And after a timeout, the
        // session limits queries on the server too, but only until one succeeds. If the log is locked, `markerOfAll`
        // would succeed, and the confirmation after it would wait on the server without that limit.
        this.#checkedAt = -Infinity
        if (!mayBeCausedByRecord(error)) return Effect.fail(error)
        // Such a record would fail each later confirmation too. So this asks for no records, which drops all entries.
        return Effect.flatMap(this.queries.inspect(/* seen */ undefined), (answer) =>
          this.#receive(answer, sequenceNumber, sentAt, "all")
        )
      }
    })
  }

  /** Sends the cheapest confirmation that will do. `members` are the tables that the DDL marker covers. */
  #send(check: Check): Session.Query<Answer | Inspected> {
    const [{ catalog, queries }, lastSnapshot] = [this, this.position?.snapshot.text]
    if (catalog === undefined || lastSnapshot === undefined) return queries.inspect(lastSnapshot)
    if (check === "all" || !this.hasMarkers) return this.#compareVersions(catalog, lastSnapshot)
    const { epoch, members } = catalog.inspected
    return Effect.flatMap(queries.confirm(lastSnapshot, epoch, members), ({ answer, marker }) => {
      if (answer !== undefined && !catalog.hasSameEpoch(answer)) return queries.inspect(lastSnapshot)
      // A new marker may be younger than its answer's snapshot, so the versions need a query of their own.
      if (!catalog.trusts(marker)) return this.#compareVersions(catalog, lastSnapshot, marker)
      // Without an answer, nothing has been committed, so there are no records (`notes`), and no pruning is `due`.
      return Effect.succeed(answer ?? { epoch, snapshot: lastSnapshot, notes: [], due: false })
    })
  }

  #compareVersions(catalog: Catalog, lastSnapshot: string, marker?: string): Session.Query<Answer | Inspected> {
    return Effect.flatMap(this.queries.versions(lastSnapshot), (answer) => {
      if (!catalog.isCurrentFor(answer)) return this.queries.inspect(lastSnapshot)
      if (marker !== undefined) catalog.trust(marker)
      return Effect.succeed(answer)
    })
  }

  #receive(answer: Answer | Inspected, sequenceNumber: number, sentAt: number, check: Check): Session.Query<Answer> {
    const apply = () => {
      const last = this.position?.snapshot
      this.#apply(answer, {
        sequenceNumber,
        snapshot: last?.text === answer.snapshot ? last : Snapshot.parse(answer.snapshot)
      })
      return answer
    }
    if (check === "tables" && !isInspection(answer)) return Effect.succeed(apply())
    return Effect.map(this.deriver.refresh, () => {
      this.#checkedAt = sentAt
      return apply()
    })
  }

  #apply(answer: Answer | WithVersions | Inspected, position: Position): void {
    const before = this.catalog
    if ("hasMarkers" in answer) this.hasMarkers = answer.hasMarkers
    if (isInspection(answer)) {
      this.catalog = new Catalog(this.declarations, answer)
      // The recorded columns may differ, so cached plans are checked again. After a new epoch, none can be trusted.
      if (before?.hasSameEpoch(answer)) this.deriver.checkPlans()
      else this.deriver.forgetPlans()
    }
    const changed = this.#changesByTag(answer.notes ?? [])
    for (const [tag, { rows, xids }] of changed) this.memory.expire(tag, xids, position, rows)
    // The tags of the definitions that the deriver has found changed or gone since the last answer.
    const outdated = this.deriver.takeOutdated()
    const isRedefined = outdated.some((tag) => this.memory.has(tag))
    for (const tag of outdated) this.memory.expire(tag, [], position)
    this.#drops.apply(answer, position, [before, this.catalog], changed.keys(), isRedefined)
    this.position = position
  }

  /**
   * The text that two processes must agree on to share an entry with these tags: a hash for each of their tables, which
   * changes with the epoch and with DDL. It is undefined if this process would not hear of some tag's changes.
   */
  epochOf(tags: ReadonlyArray<string>, catalog = this.catalog): string | undefined {
    const isCurrent = tags.every((tag) => !isDefinition(tag) || this.deriver.isCurrent(tag))
    const hashes = isCurrent ? catalog?.hashesOf(tags.filter((tag) => !isDefinition(tag))) : undefined
    // A tag may have a condition, such as the columns that its query has read. A process that knows no conditions would
    // hear of no change of such a tag, so it must not accept the entry.
    return hashes !== undefined && tags.some((tag) => plainOf(tag) !== tag) ? `${hashes} conditions` : hashes
  }

  /**
   * The tags, without conditions, that some change records expire. A record's `rule` names the `PgCache.table` whose
   * trigger wrote it, and expires nothing if only other layers declare that. `kept` has the columns that an update has
   * left unchanged, so that a result which has read only those can stay.
   */
  #changesByTag(records: ReadonlyArray<ChangeRecord>): ReadonlyMap<string, Changed> {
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
