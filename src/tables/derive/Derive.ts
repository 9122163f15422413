/** Turns the statements of a load into the rows that they have read, or into a refusal. */
import type * as Effect from "effect/Effect"
import type { Rows } from "../declare/DeclaredTable.ts"
import type { Refusal } from "../Refusal.ts"
import type { Statement } from "./Statement.ts"

export type { Settings, Source, Statement } from "./Statement.ts"

export interface Derived {
  /** The rows of the listed tables. After a refusal, they are those that could be found all the same. */
  readonly rows: ReadonlyArray<Rows>
  /** The quoted names of the tables on which it depends as a whole. */
  readonly whole: ReadonlyArray<string>
  /** The tables that it reads and the layer lacks, as `schema.table`. */
  readonly unlisted: ReadonlyArray<string>
  /** The tags of the definitions that it relies on, such as those of views. */
  readonly definitions: ReadonlyArray<string>
  /** What reads the present time, if anything does, such as `now()`. */
  readonly time: string | undefined
  /** An ignored column that it reads, as `table.column`. */
  readonly ignored: string | undefined
  /** Why its result must not be stored. The reason is `unmigrated` only if there is no other. */
  readonly refusal: Refusal | undefined
}

export interface Deriver {
  /** Call it when a load begins, and give the load's statements to its result afterwards. That waits a second at most. */
  readonly begin: () => (statements: ReadonlyArray<Statement>) => Effect.Effect<Derived>
  /** Whether a statement calls a function that may change a setting of its session. */
  readonly callsSetter: (text: string) => boolean
  /** Whether a source leads to the layer's database. It is undefined if there is no answer. */
  readonly isOnServer: (source: Statement["source"]) => Effect.Effect<boolean | undefined>
}
