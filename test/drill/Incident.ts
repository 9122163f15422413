/** What a row of the drill consists of. */
import type { Effect, Scope } from "effect"
import type { Cache, Start } from "./caches.ts"
import type { Database } from "./Database.ts"
import type { History } from "./History.ts"
import type { Exception } from "./judge.ts"
import type { Process } from "./Process.ts"
import type { BackEnd } from "./setUps.ts"

export type Step = Effect.Effect<unknown, unknown, Scope.Scope>

/** The running system. Reads and writes go on all the time. */
export interface Scene<C> {
  readonly database: Database
  readonly cache: C
  readonly history: History
  readonly processes: ReadonlyArray<Process>
  /** Lets each process write cached keys that all then read, and waits until many requests have been answered. */
  readonly serve: Step
  /** Lets each process begin ten further writes a second, however long they take, and waits for their answers. */
  readonly writeSteadily: (seconds: number) => Step
  /** Waits until each process serves from memory. */
  readonly untilCached: Step
  /**
   * Starts a new process with the variables of `env` changed, and moves an old one's requests to it. The old one is
   * stopped after `meanwhile`.
   */
  readonly replace: (at: 0 | 1, env?: Cache["env"], meanwhile?: Step) => Step
  /** Starts a process with cache servers of its own, which gets no traffic. */
  readonly startApart: Effect.Effect<Process, unknown, Scope.Scope>
}

export interface Incident<C extends Cache = Cache> {
  readonly name: string
  readonly on: Partial<Record<BackEnd, Start<C>>>
  /** The settings of PostgreSQL that cause it. */
  readonly limits?: Readonly<Record<string, string>>
  /** The requests that may fail while it lasts. By default, none may. */
  readonly mayFail?: ReadonlyArray<"read" | "write">
  /** Why a read may be old while it lasts. By default, none may. */
  readonly exceptions?: ReadonlyArray<Exception>
  /** What leads up to it, during which no exception applies. */
  before?(scene: Scene<C>): Step
  /** Causes it, asserts that it has occurred, and ends it. */
  run(scene: Scene<C>): Step
}
