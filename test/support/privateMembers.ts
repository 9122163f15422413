/** A fake SQL client, and the report of test/fixtures/private-members.ts. */

import { Effect, Layer, Schema, Stream } from "effect"
import { Reactivity } from "effect/reactivity"
import { SqlClient, Statement } from "effect/sql"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as InternalsCheck from "../../src/core/runtime/InternalsCheck.ts"
import { recorder } from "./recorder.ts"

const noRows = () => Effect.succeed([])

/** A client whose database accepts every statement. */
export const sqlClient = Effect.provide(
  SqlClient.make({
    acquirer: Effect.succeed({
      execute: noRows,
      executeRaw: noRows,
      executeValues: noRows,
      executeUnprepared: noRows,
      executeValuesUnprepared: noRows,
      executeStream: () => Stream.empty
    }),
    compiler: Statement.makeCompilerSqlite(),
    driver: "fake",
    spanAttributes: []
  }),
  Reactivity.layer
)

const rows = GhostDB.forSchema(Schema.String, { prefix: "row:" })

/** What a store answers after a transaction that is not tracked has loaded a row, and rolled back. */
const afterRollback = Effect.gen(function* () {
  const sql = yield* sqlClient
  const read = (inDatabase: string) => rows.getOrElse("ada", Effect.succeed(inDatabase))
  yield* Effect.exit(sql.withTransaction(Effect.andThen(read("rolled back"), Effect.fail("no"))))
  return [yield* read("committed"), yield* read("not loaded")]
})

/** Runs a program and a transaction on two clients, during the check and after it, and prints what came of them. */
export const report = async (program: Effect.Effect<object, unknown, GhostDB>): Promise<void> => {
  const { layer, lines } = recorder()
  const both = Effect.all({ results: program, afterRollback })
  const run = () => Effect.runPromise(Effect.provide(both, Layer.provideMerge(GhostDBTest, layer)))
  const first = await run()
  await InternalsCheck.finished()
  const runs = [first, await run()]
  const warnings = (about: string) => lines.map(({ text }) => text).filter((text) => text.includes(about))
  console.log(JSON.stringify({ runs, missing: warnings(" lacks "), untracked: warnings("not tracked").length }))
}
