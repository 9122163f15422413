/** The columns of the near cache's table: every way to change what a read finds. */
import { Effect, Option, Result, type Scope } from "effect"
import { GhostDB } from "effect-ghostdb"
import { byTag, invalidators, storeOf } from "../cache/table-driven/invalidators.ts"
import { namesOf } from "../cache/table-driven/table.ts"

export type Call<A> = Effect.Effect<A, unknown, GhostDB | Scope.Scope>

/** Whether a reader finds what was there before the write, which may be an absence. Reading it stores nothing. */
export type State = Call<"old" | "ended">

export interface Writer {
  readonly fill: Call<unknown>
  readonly state: State
  /** The same, read together with another key. The entries of functions and adapters are not read this way. */
  readonly stateInBatch: State
  readonly write: Call<unknown>
  /** Whether the write changes a tag's version, and leaves the entry as it is. */
  readonly isByTag?: boolean
}

const names = storeOf()

type Reads = Pick<typeof names, "get" | "getMany">

const statesOf = (reads: Reads | typeof GhostDB, old: "old" | null) => {
  const stateOf = (found: Option.Option<unknown>) => (Option.getOrNull(found) === old ? "old" : "ended")
  const one: Call<Option.Option<unknown>> = reads.get("1")
  const many: Call<ReadonlyMap<string, Result.Result<Option.Option<unknown>, unknown>>> = reads.getMany(["0", "1"])
  return {
    state: Effect.map(one, stateOf),
    stateInBatch: Effect.map(many, (results) => stateOf(Result.getOrThrow(results.get("1")!)))
  }
}

const overValue = (write: Call<unknown>): Writer => ({
  ...statesOf(GhostDB, "old"),
  fill: GhostDB.put("1", "old", 3600),
  write
})

const overAbsence = (reads: Reads | typeof GhostDB, write: Call<unknown>): Writer => ({
  ...statesOf(reads, null),
  fill: Effect.void,
  write
})

const entries = Object.entries({ 0: "new", 1: "new" })

/** The memory of the table's node, in bytes. */
export const maxMemory = 20_000

const waysOverValue = {
  "plain put": overValue(GhostDB.put("1", "new")),
  "plain putMany": overValue(GhostDB.putMany(entries)),
  "plain delete": overValue(GhostDB.delete("1")),
  "plain deleteMany": overValue(GhostDB.deleteMany(["0", "1"])),
  "plain flush": overValue(GhostDB.flush),
  // The node stores nothing, but removes the old value.
  "a put that is too large for the node": overValue(GhostDB.put("1", "x".repeat(maxMemory)))
}

const waysOverAbsence = {
  "plain put of a new key": overAbsence(GhostDB, GhostDB.put("1", "new")),
  "plain add": overAbsence(GhostDB, GhostDB.add("1", "new")),
  "plain addMany": overAbsence(GhostDB, GhostDB.addMany(entries)),
  "put of a new key": overAbsence(names, names.put("1", "new")),
  "a load": overAbsence(names, names.getOrElse("1", Effect.succeed("new")))
}

const ofInvalidator = (name: keyof typeof invalidators): Writer => {
  const { fill, invalidate, state } = invalidators[name]()
  const { stateInBatch } = statesOf(names, "old")
  return { fill, state, stateInBatch, write: invalidate, isByTag: byTag.some((other) => other === name) }
}

const waysToInvalidate = Object.fromEntries(namesOf(invalidators).map((name) => [name, ofInvalidator(name)]))

export const writers = {
  ...waysOverValue,
  ...waysOverAbsence,
  ...(waysToInvalidate as Record<keyof typeof invalidators, Writer>)
}

export type Name = keyof typeof writers

export const all = namesOf(writers)

/** These ways reach a near cache by different commands or messages. The others end in the same ones. */
export const distinct: ReadonlyArray<Name> = [
  "plain put",
  "plain deleteMany",
  "plain flush",
  "plain add",
  "a load",
  "expireTags",
  "clear"
]
