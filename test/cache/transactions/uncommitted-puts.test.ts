/** Puts in untracked transactions on nodes, in memory and behind a wrapper, and what can come between their steps. */
import { assert, describe, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBMemory, TestCluster } from "effect-ghostdb"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { inProcess } from "../../support/clusters.ts"
import { patient } from "../../support/patient.ts"
import { busy, tapped } from "../../support/tapped.ts"
import { untrackedTransaction } from "../../support/untracked.ts"
import { uncommittedPutsContract } from "./uncommitted-puts.contract.ts"

const twoClients = (options?: Parameters<typeof TestCluster.layer>[0]) =>
  Effect.flatMap(Layer.build(TestCluster.layer(options)), (context) =>
    Effect.provide(
      Effect.flatMap(TestCluster, (cluster) => Effect.all([cluster.client(patient), cluster.client(patient)])),
      context
    )
  )

const wrapped = (db: GhostDB["Service"]): GhostDB["Service"] => ({ ...db, get: (key) => db.get(key) })

describe("on nodes", () => uncommittedPutsContract(twoClients()))

describe("on servers without fences", () => uncommittedPutsContract(twoClients({ emulateQuirks: true })))

describe("behind a wrapper", () =>
  uncommittedPutsContract(Effect.map(twoClients(), ([own, other]) => [wrapped(own), wrapped(other)])))

describe("in memory", () =>
  uncommittedPutsContract(
    Effect.flatMap(Layer.build(GhostDBMemory()), (context) => Effect.provide(Effect.all([GhostDB, GhostDB]), context))
  ))

const rows = GhostDB.store("row", Schema.String, { ttl: "1 hour", staleFor: "1 hour" })
const read = rows.getOrElse("a", Effect.succeed("row"))
const rolledBack = <E>(write: Effect.Effect<unknown, E, GhostDB>) =>
  Effect.exit(untrackedTransaction()(Effect.andThen(write, Effect.fail("rollback"))))
const provided = Effect.provide([TestCluster.layer(), Logger.layer([])])

/** Whether the stored entry has the mark, which is all that another process can go by. */
const isMarked = Effect.flatMap(GhostDB, (db) =>
  Effect.map(backendOf(db).get("row:a"), (read) => {
    assert.strictEqual(read._tag, "Hit")
    return JSON.stringify(read).includes("uncommitted")
  })
)

it.effect("the TTL brings the hits back, and no stale value is served", () =>
  Effect.gen(function* () {
    yield* Effect.andThen(rolledBack(rows.put("a", "put")), TestClock.adjust("61 minutes"))
    assert.deepStrictEqual([yield* read, yield* rows.getOrElse("a", Effect.succeed("miss"))], ["row", "row"])
  }).pipe(provided)
)

it.effect("the commit takes the mark off, and keeps the TTL and the time for stale values", () =>
  Effect.gen(function* () {
    const before = yield* untrackedTransaction(TestClock.adjust("30 minutes"))(
      Effect.andThen(rows.put("a", "put"), isMarked)
    )
    assert.deepStrictEqual([before, yield* isMarked], [true, false])
    yield* TestClock.adjust("89 minutes")
    assert.deepStrictEqual([yield* rows.get("a"), yield* read], [Option.none(), "put"])
  }).pipe(provided)
)

it.effect("a put between the commit's read and its write stays", () =>
  Effect.gen(function* () {
    const other = inProcess(yield* GhostDB)
    let isDue = false
    const own = yield* tapped((command, _, send) => {
      if (!isDue || command !== "put") return send
      isDue = false
      return Effect.andThen(Effect.orDie(other(rows.put("a", "later"))), send)
    })
    const commit = Effect.sync(() => {
      isDue = true
    })
    yield* inProcess(own)(untrackedTransaction(commit)(rows.put("a", "put")))
    assert.deepStrictEqual([isDue, yield* read], [false, "later"])
  }).pipe(Effect.scoped, provided)
)

it.effect("without fences, the commit rewrites no entry, and other processes find its record", () =>
  Effect.gen(function* () {
    const written: Array<string> = []
    const own = yield* tapped((command, key, send) => {
      if (command === "put") written.push(key)
      return send
    })
    yield* inProcess(own)(untrackedTransaction()(rows.put("a", "put")))
    const [entry, record = "", ...others] = written
    assert.deepStrictEqual([entry, record.includes(":commit:"), others], ["row:a", true, []])
    // This process has not seen the transaction of the copies.
    const db = backendOf(yield* GhostDB)
    const copy = Effect.fnUntraced(function* (key: string, mark: string) {
      const renamed = (text: string) => text.replace(record.split(":").at(-1) ?? "", mark)
      const value = JSON.parse(renamed(JSON.stringify(Object(yield* db.get(key)).value)))
      yield* db.put([{ key: renamed(key), value, ttl: 3600 }])
    })
    const mark = crypto.randomUUID()
    const before = yield* Effect.andThen(copy("row:a", mark), read)
    assert.deepStrictEqual([before, yield* Effect.andThen(copy(record, mark), read)], ["row", "put"])
  }).pipe(Effect.scoped, Effect.provide([TestCluster.layer({ emulateQuirks: true }), Logger.layer([])]))
)

it.effect("the mark comes off after an outage at the commit, which does not fail the transaction", () =>
  Effect.gen(function* () {
    let isDown = false
    const own = inProcess(yield* tapped((_, __, send) => (isDown ? busy : send)))
    const commit = Effect.sync(() => {
      isDown = true
    })
    yield* own(untrackedTransaction(commit)(rows.put("a", "put")))
    isDown = false
    assert.deepStrictEqual([yield* isMarked, yield* own(read)], [true, "put"])
    yield* Effect.andThen(TestClock.adjust("2 minutes"), own(GhostDB.awaitIdle))
    assert.isFalse(yield* isMarked)
  }).pipe(Effect.scoped, provided)
)

it.effect.each([true, false])("a forked put that outlasts its transaction, which commits: %s", (commits) =>
  Effect.gen(function* () {
    const [isSent, mayArrive] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
    const held = Effect.andThen(Deferred.succeed(isSent, undefined), Deferred.await(mayArrive))
    const own = yield* tapped((command, _, send) => (command === "put" ? Effect.andThen(held, send) : send))
    const forked = Effect.tap(Effect.forkDetach(rows.put("a", "put")), Deferred.await(isSent))
    const transaction = untrackedTransaction()
    const fiber = yield* inProcess(own)(
      commits ? transaction(forked) : Effect.flip(transaction(Effect.flatMap(forked, Effect.fail)))
    )
    yield* Effect.andThen(
      Deferred.succeed(mayArrive, undefined),
      Fiber.isFiber(fiber) ? Fiber.join(fiber) : Effect.void
    )
    assert.deepStrictEqual([yield* isMarked, yield* read], [!commits, commits ? "put" : "row"])
  }).pipe(Effect.scoped, provided)
)

it.effect("a reload that waits for its lock does not overwrite a value that is put meanwhile", () =>
  Effect.gen(function* () {
    const other = inProcess(yield* GhostDB)
    yield* Effect.andThen(read, TestClock.adjust("61 minutes"))
    let isDue = true
    const own = yield* tapped((command, _, send) => {
      if (!isDue || command !== "add") return send
      isDue = false
      return Effect.andThen(other(rolledBack(rows.put("a", "put"))), send)
    })
    yield* inProcess(own)(Effect.andThen(rows.getOrElse("a", Effect.succeed("new"), { lock: true }), GhostDB.awaitIdle))
    assert.deepStrictEqual([isDue, yield* rows.get("a")], [false, Option.some("put")])
  }).pipe(Effect.scoped, provided)
)
