/** Finds the rows that the joins of one statement lead to. An entry may hold it for later, so it holds little itself. */
import * as Effect from "effect/Effect"
import { Lru } from "../../core/runtime/Lru.ts"
import * as RealTime from "../connection/RealTime.ts"
import type { Rows } from "../declare/DeclaredTable.ts"
import * as Causes from "../plan/Causes.ts"
import * as PlanFunction from "./PlanFunction.ts"
import * as ProbeQuery from "./ProbeQuery.ts"
import type { Requests } from "./Requests.ts"
import * as Scans from "./Scans.ts"
import type { Settings, Source, Statement } from "./Statement.ts"

/** The lists of scans whose probe PostgreSQL has refused, as for a table that the role may read only through a view. */
const refused = new WeakSet<ReadonlyArray<Scans.Scan>>()

export const isRefused = (scans: ReadonlyArray<Scans.Scan>): boolean => refused.has(scans)

/** Only this package's tests change these limits. */
export const limits = {
  /** How long a step that has overflowed is left out of probes, in milliseconds. Rows seldom become fewer. */
  pause: 300_000,
  /** The room for the keys of those steps, in characters. */
  room: 1_000_000
}

/** For each source, until when the steps with these keys are left out, by the monotonic clock. */
const overflows = new WeakMap<Source, Lru<string, number>>()

const noOverflows = () => new Lru<string, number>(Infinity, limits.room, (key) => key.length + 100)

/** How many rows a probe may read where its statement has read only those of a page, if their number is known. */
const maxPagedRowsOf = ({ output }: Statement, columns: number) => {
  for (let at = 0; at < columns; at++) {
    const values = output?.(at, columns)
    if (values !== undefined) return 100 + 5 * values.length
  }
  return Infinity
}

/** Rough sizes on the heap, in bytes. The scans count in full, since their plan may be forgotten. */
const sizes = { scan: 400, equality: 200, text: 32 }

export class Probe {
  readonly #requests: Requests
  readonly #scans: ReadonlyArray<Scans.Scan>
  readonly #known: Scans.Known
  readonly #settings: Settings
  readonly #maxPagedRows: number
  /** A program may make a pool for each tenant, and give it up. */
  readonly #source: WeakRef<Source>

  /** `columns` is how many the statement's result has. */
  constructor(
    requests: Requests,
    scans: ReadonlyArray<Scans.Scan>,
    known: Scans.Known,
    statement: Statement,
    columns: number
  ) {
    this.#requests = requests
    this.#scans = scans
    this.#known = known
    this.#settings = statement.settings
    this.#maxPagedRows = scans.some(({ isPaged }) => isPaged) ? maxPagedRowsOf(statement, columns) : Infinity
    this.#source = new WeakRef(statement.source)
  }

  /** The joined tables as far as they are narrowed without the probe, which may be not at all. */
  get unprobed(): ReadonlyArray<Rows> {
    return this.#rowsOf(Scans.withoutProbe(this.#known))
  }

  get bytes(): number {
    let bytes = sizes.scan * this.#scans.length + sizes.equality * this.#known.size
    for (const texts of [...this.#known.values(), ...this.#settings])
      for (const text of texts ?? []) bytes += sizes.text + (text?.length ?? 0)
    return bytes
  }

  /**
   * Gives the joined rows as they are now. The joins narrow nothing if there is no answer by the `deadline`, or no
   * connection by `connectedBy`.
   */
  run(deadline: number, connectedBy?: number): Effect.Effect<ReadonlyArray<Rows>> {
    const source = this.#source.deref()
    const widened = (cause: string) => this.#rowsOf(Scans.withoutProbe(this.#known), cause)
    if (source === undefined) return Effect.succeed(widened(Causes.ofFailure))
    if (isRefused(this.#scans)) return Effect.succeed(widened(Causes.ofRefusal))
    const paused = overflows.getOrInsertComputed(source, noOverflows)
    let cause = Causes.ofValues
    const query = ProbeQuery.make(this.#scans, this.#known, {
      maxPagedRows: this.#maxPagedRows,
      overflows: (key) => {
        const isPaused = (paused.use(key) ?? -Infinity) > RealTime.now()
        if (isPaused) cause = Causes.ofOverflow
        return isPaused
      }
    })
    if (query === undefined) return Effect.succeed(widened(cause))
    const call = { settings: [...this.#settings, ...ProbeQuery.settings], queries: [query.text], deadline }
    const answer = Effect.match(PlanFunction.call(this.#requests.planFunction, source, call), {
      onSuccess: ([text]) => text,
      onFailure: ({ code }) => {
        if (code.startsWith("42")) refused.add(this.#scans)
        return undefined
      }
    })
    return Effect.map(this.#requests.ask(source, answer, deadline, connectedBy), (text) => {
      if (text === undefined) return widened(Causes.ofFailure)
      const { overflows, textsOf } = query.read(text)
      for (const key of overflows) paused.set(key, RealTime.now() + limits.pause)
      return this.#rowsOf(textsOf, overflows.length > 0 ? Causes.ofOverflow : cause)
    })
  }

  #rowsOf(textsOf: (equality: Scans.Equality) => Scans.Texts, cause?: string): ReadonlyArray<Rows> {
    return this.#scans.flatMap((scan) => (scan.isJoined ? Scans.rowsOf(scan, textsOf, cause) : []))
  }
}
