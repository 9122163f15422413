/**
 * A **key lookup** is a further query that finds which rows a statement's joins lead to. For `todos join users on
 * users.id = author where org = 7`, it reads the authors of those todos, so that the cached result depends on these
 * users, and not on all. If it fails or finds too many rows (**overflows**), the join restricts nothing, and the
 * resulting `Rows` have a `cause` that tells the user why. The lookup may be deferred until a joined table changes. The
 * cache's entry then holds it in a compact form, as {@link Packed}.
 *
 * A **scan** is the read of one table in the statement's plan. Its **equalities** say that a column has one of some
 * values, which are `known` from the statement, or `lookedUp` in another scan's rows. A `Source` is the application's
 * pool.
 */
import * as Effect from "effect/Effect"
import { Lru } from "../../core/runtime/Lru.ts"
import * as RealTime from "../connection/RealTime.ts"
import type { Rows } from "../declare/DeclaredTable.ts"
import * as Causes from "../plan/Causes.ts"
import * as KeyLookupQuery from "./KeyLookupQuery.ts"
import * as PlanFunction from "./PlanFunction.ts"
import type { Requests } from "./Requests.ts"
import * as Scans from "./Scans.ts"
import type { Settings, Source, Statement } from "./Statement.ts"

/** The scans of each plan whose lookup PostgreSQL has refused, as when a role may read a table only through a view. */
const refused = new WeakSet<ReadonlyArray<Scans.Scan>>()

export const isRefused = (scans: ReadonlyArray<Scans.Scan>): boolean => refused.has(scans)

/** Only this package's tests change these limits. */
export const limits = {
  /**
   * How long a step (the part of a lookup that reads one table) that has overflowed is left out of lookups, in
   * milliseconds. Rows seldom become fewer.
   */
  pause: 300_000,
  /** The capacity for the SQL of those steps, in characters. */
  room: 1_000_000
}

/** For each pool, the steps that have overflowed, by their SQL, with the monotonic time of their next try. */
const pausedSteps = new WeakMap<Source, Lru<string, number>>()

const makePausedSteps = () => new Lru<string, number>(Infinity, limits.room, (key) => key.length + 100)

/** The row limit of a lookup whose statement has a `LIMIT`: a few times its result's rows, if those are known. */
const maxPagedRowsOf = ({ output }: Statement, columns: number) => {
  // `output` gives all values of one result column, if they are known. Any such column tells the number of rows.
  for (let at = 0; at < columns; at++) {
    const values = output?.(at, columns)
    if (values !== undefined) return 100 + 5 * values.length
  }
  return Infinity
}

/** What the lookups of one plan have in common. */
interface Shared {
  readonly id: number
  readonly requests: Requests
  readonly scans: WeakRef<ReadonlyArray<Scans.Scan>>
  readonly source: WeakRef<Source>
}

const sharedByScans = new WeakMap<ReadonlyArray<Scans.Scan>, Shared>()
let lastId = 0

/** The bytes of a {@link Packed} and of its text's header on the heap. */
const overhead = 80

const equalitiesOf = (scans: ReadonlyArray<Scans.Scan>) => scans.flatMap(({ equalities }) => equalities)

/**
 * A lookup as a cache entry holds it, with its values as one JSON text. It refers only weakly to its plan, which has
 * its own memory budget, and to its pool, since a program may make one for each tenant and give it up.
 */
export class Packed {
  readonly #shared: Shared
  readonly #text: string

  constructor(shared: Shared, text: string) {
    this.#shared = shared
    this.#text = text
  }

  /** Lookups with equal keys have the same plan and the same values. */
  get key(): string {
    return `${this.#shared.id} ${this.#text}`
  }

  get bytes(): number {
    return overhead + this.#text.length * (/[\u0100-\uffff]/.test(this.#text) ? 2 : 1)
  }

  /** Gives undefined if the plan or the pool is gone. */
  unpack(): KeyLookup | undefined {
    const [scans, source] = [this.#shared.scans.deref(), this.#shared.source.deref()]
    if (scans === undefined || source === undefined) return undefined
    const [lists, settings, maxPagedRows]: [Array<Scans.ColumnValues | null>, Settings, number | null] = JSON.parse(
      this.#text
    )
    const known = new Map(equalitiesOf(scans).map((equality, at) => [equality, lists[at] ?? undefined]))
    return new KeyLookup(this.#shared.requests, scans, known, { settings, source }, maxPagedRows ?? Infinity)
  }
}

/**
 * Caches one lookup's answer. That answer may have missed a recent change, so a caller may use a memo only if it asks
 * PostgreSQL for the latest changes after the lookup.
 */
export interface Memo {
  /** The last answer, unless the rows that it was read from are known to have changed. */
  readonly answer: string | undefined
  readonly keep: (answer: string, readFrom: ReadonlyArray<Rows>) => void
}

export class KeyLookup {
  readonly #requests: Requests
  readonly #scans: ReadonlyArray<Scans.Scan>
  readonly #known: Scans.KnownValues
  readonly #settings: Settings
  readonly #maxPagedRows: number
  readonly #source: Source

  constructor(
    requests: Requests,
    scans: ReadonlyArray<Scans.Scan>,
    known: Scans.KnownValues,
    { settings, source }: Pick<Statement, "settings" | "source">,
    maxPagedRows: number
  ) {
    this.#requests = requests
    this.#scans = scans
    this.#known = known
    this.#settings = settings
    this.#maxPagedRows = maxPagedRows
    this.#source = source
  }

  /** The rows of the joined tables that the result depends on until the lookup has run, which may be all of them. */
  get fallbackRows(): ReadonlyArray<Rows> {
    return this.#fallBack()
  }

  pack(): Packed {
    // Each source has plans of its own.
    const shared = sharedByScans.getOrInsertComputed(this.#scans, (scans) => ({
      id: ++lastId,
      requests: this.#requests,
      scans: new WeakRef(scans),
      source: new WeakRef(this.#source)
    }))
    const lists = equalitiesOf(this.#scans).map((equality) => this.#known.get(equality))
    return new Packed(
      shared,
      JSON.stringify([lists, PlanFunction.settingsForPlanning(this.#settings), this.#maxPagedRows])
    )
  }

  /**
   * Gives the joined rows as they are now. The joins restrict nothing if there is no answer by the `deadline`, or no
   * connection by `connectedBy`.
   */
  run(deadline: number, connectedBy?: number, memo?: Memo): Effect.Effect<ReadonlyArray<Rows>> {
    if (isRefused(this.#scans)) return Effect.succeed(this.#fallBack(Causes.ofRefusal))
    const paused = pausedSteps.getOrInsertComputed(this.#source, makePausedSteps)
    let hasPausedStep = false
    const query = KeyLookupQuery.make(this.#scans, this.#known, {
      maxPagedRows: this.#maxPagedRows,
      isKnownToOverflow: (fingerprint) => {
        const isPaused = (paused.use(fingerprint) ?? -Infinity) > RealTime.now()
        hasPausedStep ||= isPaused
        return isPaused
      }
    })
    // Unless a step is paused, only unusable values (an odd spelling, or too many) can leave a join unrestricted.
    const cause = hasPausedStep ? Causes.ofOverflow : Causes.ofValues
    if (query === undefined) return Effect.succeed(this.#fallBack(cause))
    // A query that leaves out a paused step has another answer, so it neither uses nor fills the memo.
    if (!hasPausedStep && memo?.answer !== undefined)
      return Effect.succeed(this.#rowsOf(query.read(memo.answer).valuesOf, cause))
    return Effect.map(this.#send(query.text(), deadline, connectedBy), (answer) => {
      if (answer === undefined) return this.#fallBack(Causes.ofFailure)
      const { overflows, valuesOf } = query.read(answer)
      for (const fingerprint of overflows) paused.set(fingerprint, RealTime.now() + limits.pause)
      if (!hasPausedStep && overflows.length === 0) memo?.keep(answer, this.#readFrom(valuesOf))
      return this.#rowsOf(valuesOf, overflows.length > 0 ? Causes.ofOverflow : cause)
    })
  }

  /** Runs the query inside the migration's read-only function. It gives undefined if that fails or is late. */
  #send(text: string, deadline: number, connectedBy: number | undefined): Effect.Effect<string | undefined> {
    const call = { settings: [...this.#settings, ...KeyLookupQuery.settings], queries: [text], deadline }
    const answer = Effect.match(PlanFunction.call(this.#requests.planFunction, this.#source, call), {
      onSuccess: ([value]) => value,
      onFailure: ({ code }) => {
        // SQLSTATE class 42 includes a missing privilege, which would fail each later lookup too.
        if (code.startsWith("42")) refused.add(this.#scans)
        return undefined
      }
    })
    return this.#requests.ask(this.#source, answer, deadline, connectedBy)
  }

  /** The rows whose change may change the lookup's answer: those of the scans from which it reads keys. */
  #readFrom(valuesOf: (equality: Scans.Equality) => Scans.ColumnValues): ReadonlyArray<Rows> {
    return [...Scans.keyColumnsOf(this.#scans)].flatMap(([scan, keyColumns]) => {
      // Only updates of the columns that the scan `reads` count. Under a `LIMIT`, those may lack a column that the
      // lookup returns or filters by. The list is then dropped, so that any update counts.
      const read = scan.whole.reads?.names
      const readsAllUsed = [...keyColumns, ...scan.equalities].every(({ column }) => read?.includes(column))
      return Scans.rowsOf(scan, valuesOf).map((rows) => (readsAllUsed ? rows : { ...rows, reads: undefined }))
    })
  }

  #fallBack(cause?: string): ReadonlyArray<Rows> {
    return this.#rowsOf(Scans.withoutLookup(this.#known), cause)
  }

  #rowsOf(valuesOf: (equality: Scans.Equality) => Scans.ColumnValues, cause?: string): ReadonlyArray<Rows> {
    return this.#scans.flatMap((scan) => (scan.needsLookup ? Scans.rowsOf(scan, valuesOf, cause) : []))
  }
}

/** The lookup for a statement's scans. `columns` is how many its result has. */
export const of = (
  requests: Requests,
  scans: ReadonlyArray<Scans.Scan>,
  known: Scans.KnownValues,
  statement: Statement,
  columns: number
): KeyLookup => {
  const maxPagedRows = scans.some(({ isPaged }) => isPaged) ? maxPagedRowsOf(statement, columns) : Infinity
  return new KeyLookup(requests, scans, known, statement, maxPagedRows)
}
