/** What the checker and its workers tell each other. */
import { Schema } from "effect"
import type { Alarm, Audit } from "../fresh/alarms.ts"

/** Each write raises a row's version and gives it a token that no other write has. */
export const Row = Schema.Struct({ id: Schema.Number, version: Schema.Number, token: Schema.String })
export type Row = typeof Row.Type

/** Begins the token of a write that is left without its invalidation. */
export const forgotten = "forgotten "

/** Both columns have a row's id. */
export type Columns = ReadonlyArray<"id" | "alias">

/** What a worker is started with, as JSON in its first argument. */
export interface Assignment {
  readonly mode: string
  readonly seed: number
  readonly databaseUrl: string
  readonly cache: { readonly nodes: ReadonlyArray<string> } | { readonly redis: string }
  /** Whether the database's layer has `Transactions.track`. */
  readonly isTracked: boolean
  /** Whether the worker drains the outbox. */
  readonly hasOutbox: boolean
  /** The columns that the worker declares, in a mode with a declared table. Its loads narrow by the last. */
  readonly columns: Columns | undefined
  readonly audit: Audit | undefined
  /** The replica that loads read from, if the mode has one. */
  readonly replicaUrl: string | undefined
  /** The factor of the pauses between two reads or writes. */
  readonly pace: number
  /** How many fibers read, and how many write. */
  readonly readers: number
  readonly writers: number
}

export type Event =
  /** A read outside any transaction. */
  | { readonly kind: "read"; readonly began: number; readonly row: Row }
  /** A read in a transaction, which knows what it must get. */
  | { readonly kind: "inside"; readonly isRight: boolean }
  /** The write with this token is over, and may or may not have committed. */
  | { readonly kind: "ended"; readonly at: number; readonly token: string }
  /** The write with this token has committed, and the outbox has no note of its row any more. */
  | { readonly kind: "drained"; readonly at: number; readonly token: string }
  | { readonly kind: "load" }
  /** A process with other columns has come and gone. */
  | { readonly kind: "deploy" }
  /** A lookup has found a value, fresh or stale. */
  | { readonly kind: "hit" }
  /** So many more hits have been audited. */
  | { readonly kind: "audited"; readonly count: number }
  | { readonly kind: "alarm"; readonly alarm: Alarm }
  /** An operation has failed, or the package has logged something. */
  | { readonly kind: "trouble"; readonly what: string }

/** Milliseconds of a clock that all processes of a machine share. */
export const now = (): number => Number(process.hrtime.bigint()) / 1e6
