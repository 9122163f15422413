/** The bytes of single calls. */
import { Effect } from "effect"
import { scriptIn } from "../builds.ts"
import type { Calls, Message, Task } from "../calls/caller.ts"
import { byteRows, readRows, rows } from "../calls/rows.ts"
import { type Database, onNode, onRedis } from "../guide/places.ts"
import { script } from "../processes.ts"
import { median } from "../report.ts"
import { steady } from "./steady.ts"
import type { Line } from "./verdict.ts"

const all: ReadonlyArray<readonly [label: string, Calls]> = [
  ...[...rows, ...byteRows].map((row) => [row.label, { row, library: "effect-ghostdb" }] as const),
  ...readRows.map((row) => [`declared tables: ${row.label}`, { row, reader: "effect-ghostdb" }] as const)
]

/** The warm-up reads each key once more, since a near cache shares a value only from then on. */
const rounds = { warmUp: 5, measured: 3 }

const bytesOf = Effect.fnUntraced(function* (calls: Calls, from: string, { places }: Database) {
  const { place } = yield* "reader" in calls ? places : calls.row.isOnNode ? onNode(from) : onRedis
  const task: Task = { ...calls, place, millis: 0, warmUpCalls: 0, warmUpMillis: 0 }
  const { ask, receive } = yield* script(scriptIn(from, "calls/caller"), [JSON.stringify(task)], steady(from))
  yield* receive
  const round = Effect.map(ask("allocated" satisfies Message), Number)
  yield* Effect.replicateEffect(round, rounds.warmUp)
  const samples = yield* Effect.replicateEffect(round, rounds.measured)
  return median(samples)
}, Effect.scoped)

/** A line for each of this package's rows. `own` and `other` are staged builds. */
export const measure = (database: Database, own: string, other: string) =>
  Effect.forEach(all, ([label, calls]) =>
    Effect.all(
      { own: bytesOf(calls, own, database), other: bytesOf(calls, other, database) },
      { concurrency: "unbounded" }
    ).pipe(Effect.map((bytes): Line => ({ label, ...bytes })))
  )
