/** Finds the rows that the joins of one statement lead to. An entry may hold it for later, so it holds little itself. */
import * as Effect from "effect/Effect"
import type { Rows } from "../declare/DeclaredTable.ts"
import * as PlanFunction from "./PlanFunction.ts"
import * as ProbeQuery from "./ProbeQuery.ts"
import type { Requests } from "./Requests.ts"
import * as Scans from "./Scans.ts"
import type { Settings, Source, Statement } from "./Statement.ts"

/** The lists of scans whose probe PostgreSQL has refused, as for a table that the role may read only through a view. */
const refused = new WeakSet<ReadonlyArray<Scans.Scan>>()

export const isRefused = (scans: ReadonlyArray<Scans.Scan>): boolean => refused.has(scans)

/** Rough sizes on the heap, in bytes. The scans count in full, since their plan may be forgotten. */
const sizes = { scan: 400, text: 32 }

export class Probe {
  /** The joined tables, each as a whole. */
  readonly whole: ReadonlyArray<Rows>
  readonly #requests: Requests
  readonly #scans: ReadonlyArray<Scans.Scan>
  readonly #known: Scans.Known
  readonly #settings: Settings
  /** A program may make a pool for each tenant, and give it up. */
  readonly #source: WeakRef<Source>

  constructor(
    requests: Requests,
    scans: ReadonlyArray<Scans.Scan>,
    known: Scans.Known,
    { settings, source }: Statement
  ) {
    this.whole = scans.filter(({ isJoined }) => isJoined).map(({ whole }) => whole)
    this.#requests = requests
    this.#scans = scans
    this.#known = known
    this.#settings = settings
    this.#source = new WeakRef(source)
  }

  get bytes(): number {
    let bytes = sizes.scan * this.#scans.length
    for (const texts of [...this.#known.values(), ...this.#settings])
      for (const text of texts ?? []) bytes += sizes.text + (text?.length ?? 0)
    return bytes
  }

  /**
   * Gives the joined rows as they are now. Their tables count as a whole if there is no answer by the `deadline`, or no
   * connection by `connectedBy`.
   */
  run(deadline: number, connectedBy?: number): Effect.Effect<ReadonlyArray<Rows>> {
    const [source, query] = [this.#source.deref(), ProbeQuery.make(this.#scans, this.#known)]
    if (source === undefined || query === undefined || isRefused(this.#scans)) return Effect.succeed(this.whole)
    const call = { settings: [...this.#settings, ...ProbeQuery.settings], queries: [query.text], deadline }
    const answer = Effect.match(PlanFunction.call(this.#requests.planFunction, source, call), {
      onSuccess: ([text]) => text,
      onFailure: ({ code }) => {
        if (code.startsWith("42")) refused.add(this.#scans)
        return undefined
      }
    })
    return Effect.map(this.#requests.ask(source, answer, deadline, connectedBy), (text) =>
      text === undefined ? this.whole : this.#rowsOf(query.read(text))
    )
  }

  /** A scan whose values are uncertain counts as a whole, and so do those that probe it. */
  #rowsOf(read: (probed: Scans.Probed) => Scans.Texts): ReadonlyArray<Rows> {
    const narrowed = new Set<Scans.Scan>()
    const textsOf = (term: Scans.Term) => {
      const lists = [
        this.#known.get(term),
        ...term.probed.map((from) => (narrowed.has(from.scan) ? read(from) : undefined))
      ]
      return lists.every((texts) => texts !== undefined) ? lists.flat() : undefined
    }
    return this.#scans.flatMap((scan) => {
      const rows = Scans.rowsOf(scan, textsOf)
      if (rows !== undefined) narrowed.add(scan)
      return scan.isJoined ? (rows ?? scan.whole) : []
    })
  }
}
