/** Follows the log: each confirmation brings memory up to its snapshot, by rules 3 and 4. */
import * as Effect from "effect/Effect"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type * as Session from "../../tables/connection/Session.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import type { Position } from "../memory/History.ts"
import type { Memory } from "../memory/Memory.ts"
import * as Snapshot from "../memory/Snapshot.ts"
import { Catalog } from "./Catalog.ts"
import type { Answer, Note, Queries } from "./Queries.ts"

export class Follower {
  private readonly queries: Queries
  private readonly rules: ReadonlyArray<Rule>
  private readonly memory: Memory
  private readonly stampInterval: number
  /** The last confirmation that was applied. Memory is right as of its snapshot. */
  position: Position | undefined
  catalog: Catalog | undefined
  /** The transactions that were open when the epoch began, and still are. Any of them may have written without a note. */
  #suspects: ReadonlyArray<number> = []
  /** When the last confirmation with stamps was sent, by the monotonic clock. */
  #stampedAt = -Infinity
  /** The tags of the tables, by the names of their declarations. */
  readonly #tables: ReadonlyMap<string, string>

  /** `stampInterval` is for how many milliseconds the catalog's stamps are trusted. */
  constructor(queries: Queries, rules: ReadonlyArray<Rule>, memory: Memory, stampInterval: number) {
    this.queries = queries
    this.rules = rules
    this.memory = memory
    this.stampInterval = stampInterval
    this.#tables = new Map(rules.map(({ name, schema, table }) => [name, TableTags.ofTable(schema, table)]))
  }

  /** Sends a confirmation and applies its answer. A failure changes nothing, so the next one covers the gap (rule 8). */
  advance(ticket: number): Session.Query<Answer> {
    const [catalog, seen, now] = [this.catalog, this.position?.snapshot.text, RealTime.now()]
    const answered =
      catalog === undefined
        ? this.queries.inspect(seen)
        : Effect.flatMap(this.queries.confirm(seen, now - this.#stampedAt >= this.stampInterval), (answer) =>
            catalog.holdsFor(answer) ? Effect.succeed(answer) : this.queries.inspect(seen)
          )
    return Effect.map(answered, (answer) => {
      if (answer.stamps !== null) this.#stampedAt = now
      this.#apply(answer, { ticket, snapshot: Snapshot.parse(answer.snapshot) })
      return answer
    })
  }

  #apply(answer: Answer, position: Position): void {
    const { notes, unused, working } = answer
    const { snapshot } = position
    const isNewEpoch = working !== undefined
    const open = this.#suspects.filter((xid) => !Snapshot.sees(snapshot, xid))
    if (isNewEpoch || open.length < this.#suspects.length || notes === null) this.memory.dropAll(position)
    else if (notes.length > 0) for (const [tag, xids] of this.#tagsOf(notes)) this.memory.expire(tag, xids, position)
    this.#suspects = open
    this.position = position
    if (!isNewEpoch) return
    this.catalog = new Catalog(this.rules, answer)
    // A snapshot lists only the open transactions below its `xmax`.
    this.#suspects = [
      ...snapshot.open,
      ...Array.from({ length: unused - snapshot.xmax }, (_, at) => snapshot.xmax + at)
    ]
  }

  /** The tags that some notes expire, each with its transactions. The notes of other declarations concern no entry here. */
  #tagsOf(notes: ReadonlyArray<Note>): ReadonlyMap<string, ReadonlyArray<number>> {
    const changed = new Map<string, Array<number>>()
    for (const [rule, xid, data] of notes) {
      const table = this.#tables.get(rule)
      if (table === undefined) continue
      for (const row of Array.isArray(data) ? data : [data]) {
        for (const text of TableTags.expired(table, row, [])) {
          const tag = text.toWellFormed()
          const xids = changed.get(tag)
          if (xids === undefined) changed.set(tag, [xid])
          else if (xids.at(-1) !== xid) xids.push(xid)
        }
      }
    }
    return changed
  }
}
