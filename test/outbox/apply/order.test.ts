/** A page is made of a cached name, and each has a rule. The page's last removal must come after the name's. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer, Schema } from "effect"
import { GhostDB, TestCluster, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { batchSize } from "../../../src/outbox/apply/RecordLeases.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import {
  count,
  drained,
  endlessLeases,
  inTransaction,
  intercepted,
  isolated,
  noPolls,
  notes,
  ofUsers,
  postponed,
  run,
  Server,
  serverLayer,
  session,
  start,
  track,
  users,
  value
} from "../support.ts"

const pages = GhostDB.forSchema(Schema.String, { prefix: "page:", key: Schema.Number, expiry: "exact" })

const select = Effect.orDie(value("select name from users where id = 1"))

const pageOf = <R>(name: Effect.Effect<string, unknown, R>) =>
  pages.getOrElse(
    1,
    Effect.map(name, (name) => `Hello ${name}`)
  )

const page = pageOf(users.getOrElse(1, select))

const rename = "update users set name = 'new'"

/** The other rows only fill records. Their removals would starve the test's queries on a slow machine. */
const ofFirstUser = (name: string, store: Outbox.Target<number>) =>
  Outbox.rule({
    name,
    table: "users",
    columns: { id: Schema.String },
    store,
    keys: ({ id }) => (id === "1" ? [1] : [])
  })

/** The rules of a process in which the name's removal is slow, and a reader comes just before it. */
const withReader = Effect.gen(function* () {
  const context = yield* Effect.context<Effect.Services<typeof page>>()
  // The pause only provokes: it gives a removal of the page the time to overtake.
  const reader = yield* Effect.cached(Effect.orDie(Effect.provide(Effect.delay(page, 150), context)))
  return [ofFirstUser("names", yield* intercepted(reader)), ofFirstUser("pages", pages)]
})

const prepare = (rows = 1) => Effect.andThen(run(`insert into users select generate_series(1, ${rows}), 'old'`), page)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the rules are applied in the order of their list", (it) => {
    const ways = {
      "by the poll": [{}, Effect.andThen(run(rename), drained)],
      "by a tracked transaction": [noPolls, Effect.andThen(track, inTransaction(run(rename)))],
      "by awaitApplied": [noPolls, Effect.andThen(run(rename), Outbox.awaitApplied)],
      "after a library's transaction": [noPolls, Transactions.around(run(rename))]
    } as const
    for (const [way, [options, write]] of Object.entries(ways)) {
      it.effect(`${way}, for one row and for several batches`, () =>
        Effect.forEach([1, 1100], (rows) =>
          Effect.gen(function* () {
            yield* Effect.all([prepare(rows), start(yield* withReader, options), write])
            assert.strictEqual(yield* page, "Hello new")
          }).pipe(isolated())
        )
      )
    }

    // Each case keeps the polls to one way. A peek and a lane's worker may lock each other's records, whose delete is then
    // left to the end of a lease, and these leases have none.
    for (const [way, size] of Object.entries({ "by peeks": 2, "lane by lane": batchSize })) {
      it.effect(`${way} while another process has the name's record, and each entry is removed once`, () =>
        Effect.gen(function* () {
          const removed: Array<string> = []
          const ruleOf = (name: string) =>
            Effect.map(intercepted(Effect.sync(() => removed.push(name))), (store) => ofFirstUser(name, store))
          const rules = [yield* ruleOf("first"), yield* ruleOf("second"), yield* ruleOf("third")]
          const left = (notes: number) => poll(count("size = 1"), (left) => left === notes)
          // The first poll always goes lane by lane.
          yield* Effect.all([start(rules), run("insert into users values (2)"), drained])
          // The polls' way depends on the size of these records, which nobody takes.
          yield* inTransaction(run("delete from users", `update ${notes} set due = 'infinity', size = ${size}`))
          yield* endlessLeases
          yield* inTransaction(
            run("insert into users values (1)", `update ${notes} set due = 'infinity' where rule = 'first'`)
          )
          // The next transaction's records pass those that wait.
          yield* Effect.all([run("delete from users"), left(3)])
          yield* Effect.all([run(`update ${notes} set due = now() where size = 1 and rule = 'first'`), left(0)])
          assert.deepStrictEqual(removed, ["first", "second", "third", "first", "second", "third"])
        }).pipe(isolated({ cluster: { nodes: 1 } }))
      )
    }

    for (const [way, options, write] of [
      ["the poll", {}, run(rename)],
      ["a tracked transaction", noPolls, Effect.andThen(track, inTransaction(run(rename)))]
    ] as const) {
      it.effect(`when ${way} cannot remove the name at first, but the page`, () =>
        Effect.gen(function* () {
          const other = yield* Layer.build(Layer.fresh(TestCluster.layer()))
          const [names, cluster] = yield* Effect.provide(Effect.all([users.bound, TestCluster]), other)
          const page = pageOf(names.getOrElse(1, select))
          yield* Effect.all([run("insert into users values (1, 'old')"), page])
          yield* start([ofUsers(`names of ${way}`, names), ofUsers(`pages of ${way}`, pages)], options)
          yield* Effect.forEach(cluster.nodes, (node) => cluster.inject(node, "refuse"))
          yield* Effect.all([write, postponed(`pages of ${way}`)])
          assert.isTrue((yield* pages.get(1))._tag === "None")
          // A reader that still reaches the name makes the page again.
          yield* Effect.all([pages.put(1, "Hello old"), cluster.heal(), drained])
          assert.strictEqual(yield* page, "Hello new")
        }).pipe(isolated())
      )
    }

    it.effect("again when a late replica has got the row", () =>
      Effect.gen(function* () {
        const [removes, mayRemove] = [yield* Latch.make(), yield* Latch.make(true)]
        const names = yield* intercepted(Effect.andThen(removes.open, mayRemove.await))
        const rules = [ofUsers("late names", names), ofUsers("late pages", pages)]
        yield* run("insert into users values (1, 'old')", Outbox.migration(rules))
        const replica = yield* session(yield* Postgres.replicaOf(yield* Server))
        const page = pageOf(users.getOrElse(1, replica(select)))
        yield* replica(run("select pg_wal_replay_pause()::text"))
        yield* Effect.all([start(rules, { ...noPolls, replicas: [replica.sql] }), run(rename)])
        const waiter = yield* Effect.forkChild(Effect.eventually(Outbox.awaitApplied))
        yield* postponed("late pages")
        assert.strictEqual(yield* page, "Hello old")
        yield* Effect.all([removes.close, mayRemove.close, replica(run("select pg_wal_replay_resume()::text"))])
        yield* Effect.all([removes.await, Effect.delay(page, 300), mayRemove.open, Fiber.join(waiter)])
        assert.strictEqual(yield* page, "Hello new")
      }).pipe(isolated())
    )
  })
)
