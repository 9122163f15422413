/** What `main.ts` needs of a model: that of the cache layer, or that of the outbox. */
import type { Finding } from "./judges/Finding.ts"

export interface Named {
  readonly name?: string
  readonly seed: number
  readonly server: { readonly kind: string }
}

/** What has come of a run. */
export interface Verdict {
  readonly findings: ReadonlyArray<Finding>
  /** What happened at which millisecond. */
  readonly lines: ReadonlyArray<string>
  /** How many reads, loads and the like it had. */
  readonly counts: Readonly<Record<string, number>>
  /** For each hit, the exception that would have excused a miss in its place, if any. */
  readonly excusesOfHits: () => ReadonlyArray<string | undefined>
}

export interface Model<Program extends Named> {
  readonly generate: (seed: number) => Program
  /** The program on a line of a file. */
  readonly parse: (line: string) => Program
  readonly run: (program: Program, isTraced?: boolean) => Promise<Verdict>
  readonly shrink: (program: Program, fails: (program: Program) => Promise<boolean>) => Promise<Program>
}
