/**
 * Checks that a store notices a transaction of Effect's SQL client without `Transactions.track`, for
 * `test/lab/package/ends.ts`. The package finds it by a key that is internal to Effect, so any version may change it.
 */
import { strictEqual } from "node:assert/strict"
import { Reactivity } from "@effect/experimental"
import { SqlClient, Statement } from "@effect/sql"
import { Effect, Layer, Schema, Stream } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

const noRows = () => Effect.succeed([])

/** The database accepts every statement, because only the client's own bookkeeping matters here. */
const connection = {
  execute: noRows,
  executeRaw: noRows,
  executeValues: noRows,
  executeUnprepared: noRows,
  executeStream: () => Stream.empty
}

const names = GhostDB.forSchema(Schema.String, { prefix: "name:", ttl: "1 minute" })

const program = Effect.gen(function* () {
  const sql = yield* SqlClient.make({
    acquirer: Effect.succeed(connection),
    compiler: Statement.makeCompilerSqlite(),
    spanAttributes: []
  })
  const read = (inDatabase: string) => names.getOrElse("ada", Effect.succeed(inDatabase))
  strictEqual(yield* sql.withTransaction(read("uncommitted")), "uncommitted")
  strictEqual(yield* read("committed"), "committed", "a value that was loaded in a transaction has been stored")
  strictEqual(yield* read("not loaded"), "committed")
})

await Effect.runPromise(Effect.provide(program, Layer.merge(GhostDBTest, Reactivity.layer)))
console.log("a transaction is noticed without track")
