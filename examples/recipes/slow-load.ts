/**
 * Process A loads a price slowly, while process B changes it. A still gets 100, since its read began before B's
 * write. But the cache does not keep 100, so the next read gets 120.
 */
import { Deferred, Effect, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
let row = 100
const readRow = Effect.sync(() => row)

const race = Effect.gen(function* () {
  const cluster = yield* TestCluster
  const clientOfB = yield* cluster.client()
  const hasRead = yield* Deferred.make<void>()
  const hasWritten = yield* Deferred.make<void>()

  // A reads the row, and is then held up until B has finished.
  const slowLoad = readRow.pipe(
    Effect.tap(() => Deferred.succeed(hasRead, undefined)),
    Effect.tap(() => Deferred.await(hasWritten))
  )
  const a = prices.getOrElse("tea", slowLoad)

  const b = Effect.gen(function* () {
    yield* Deferred.await(hasRead)
    yield* Effect.sync(() => (row = 120)).pipe(prices.invalidating("tea"))
    yield* Deferred.succeed(hasWritten, undefined)
  }).pipe(Effect.provideService(GhostDB, clientOfB))

  const [answerOfA] = yield* Effect.all([a, b], { concurrency: 2 })
  console.log(answerOfA) // 100
  console.log(yield* prices.getOrElse("tea", readRow)) // 120
})

await Effect.runPromise(Effect.provide(Effect.scoped(race), TestCluster.layer()))
