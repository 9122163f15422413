/** The outbox with replicas that are late, silent or down. */
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Latch, Layer } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Replicas from "../../../src/outbox/apply/Replicas.ts"
import * as Health from "../../../src/outbox/check/Health.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import * as SilentProxy from "../SilentProxy.ts"
import { held, pass, started, stopTime } from "../stoppedTime.ts"
import {
  becomesHealthy,
  count,
  drained,
  endlessLeases,
  fill,
  intercepted,
  isolated,
  isRemoved,
  metric,
  ofUsers,
  postponed,
  run,
  Server,
  serverLayer,
  session,
  start,
  startLogged,
  users,
  value
} from "../support.ts"
import { growLimits, setLimits } from "../timeLimits.ts"

/** A replica that has the outbox, and applies no further commit until it is resumed. */
const pausedReplica = (rules: ReadonlyArray<Outbox.Rule>) =>
  Effect.gen(function* () {
    yield* run(Outbox.migration(rules))
    const on = yield* session(yield* Postgres.replicaOf(yield* Server))
    yield* on(run("select pg_wal_replay_pause()::text"))
    // At most one further record gets through, and a write with its record has several.
    return { on, resume: on(run("select pg_wal_replay_resume()::text")) }
  })

/** Waits until the rule's records were postponed this many more times. */
const postponedAgain = (rule: string, times: number) =>
  Effect.flatMap(metric("notes", rule, "postponed"), (before) =>
    until(Effect.map(metric("notes", rule, "postponed"), (now) => now >= before + times))
  )

it.live("a replica whose answers are overdue gets no further query, and is asked again once it has answered", () =>
  Effect.gen(function* () {
    yield* setLimits({ replica: 20 })
    const [key, answers] = [{ id: "1", noted: "now" }, yield* Latch.make()]
    let queries = 0
    const present = () => {
      queries++
      return Effect.as(answers.await, [key])
    }
    const ask = Replicas.make([() => ({ present }) as never], yield* Health.make([], 1000), yield* Effect.scope)
    const hasNote = Effect.map(ask([key], true), (digitsOf) => digitsOf(key) === "1")
    assert.deepStrictEqual([yield* hasNote, yield* hasNote, yield* hasNote], [false, false, false])
    assert.strictEqual(queries, 2)
    yield* Effect.andThen(answers.open, until(hasNote))
  }).pipe(Effect.scoped)
)

/** A replica that answers when the test says so. `ask` starts the question whether it has a record. */
const heldReplica = Effect.gen(function* () {
  yield* Effect.andThen(stopTime, setLimits({ replica: 100 }))
  const key = { id: "1", noted: "now" }
  const queries: Array<Record<"answer" | "fail", (result: unknown) => Effect.Effect<void>>> = []
  const replica = () => ({ present: () => held(queries, {}) }) as never
  const check = Replicas.make([replica], { failed: () => Effect.void } as never, yield* Effect.scope)
  const ask = (isUrgent: boolean) => started(Effect.map(check([key], isUrgent), (digitsOf) => digitsOf(key)))
  return { ask, key, queries }
})

it.live("a replica that has failed holds up no poll, until it has answered again", () =>
  Effect.gen(function* () {
    const { ask, key, queries } = yield* heldReplica
    yield* ask(false)
    yield* queries[0]!.fail("refused")
    const [brief] = yield* Effect.all([ask(false), pass(110)])
    yield* queries[1]!.answer([key])
    const [patient] = yield* Effect.all([ask(false), pass(110)])
    yield* queries[2]!.answer([key])
    assert.deepStrictEqual([brief, patient], [{ value: "0" }, { value: "1" }])
  })
)

it.live("a replica that answers in time is still asked beside other queries", () =>
  Effect.gen(function* () {
    const { ask, key, queries } = yield* heldReplica
    yield* Effect.all([ask(true), ask(true), ask(true)])
    yield* Effect.all([queries[0]!.answer([key]), ask(true)])
    assert.strictEqual(queries.length, 4)
  })
)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox with replicas", (it) => {
    it.effect("removes an entry at once, and only once more when a late replica has got its row", () =>
      Effect.gen(function* () {
        let removals = 0
        const rules = [ofUsers("replicated", yield* intercepted(Effect.sync(() => removals++)))]
        const { on, resume } = yield* pausedReplica(rules)
        yield* Layer.build(Outbox.layer(rules, { replicas: [on.sql] }))
        yield* endlessLeases
        const rows = users.getOrElse(1, Effect.map(on(count("true", "users")), String))
        yield* run("insert into users (id) values (1)")
        yield* postponedAgain("replicated", 3)
        assert.deepStrictEqual([yield* rows, yield* count(), removals], ["0", 1, 1])
        yield* resume
        yield* drained
        assert.deepStrictEqual([yield* rows, removals], ["1", 2])
      }).pipe(isolated())
    )

    it.effect("takes a postponed record again although there is always a full batch of new ones", () =>
      Effect.gen(function* () {
        const write = yield* session()
        const more = "insert into users select generate_series(max(id) + 1, max(id) + 2000) from users"
        let removals = 0
        // Each batch writes the next before it ends.
        const store = yield* intercepted(
          Effect.suspend(() => (removals++ % 1000 === 0 ? Effect.orDie(write(run(more))) : Effect.void))
        )
        const rules = [ofUsers("starving", store)]
        const { on, resume } = yield* pausedReplica(rules)
        yield* Layer.build(Outbox.layer(rules, { replicas: [on.sql] }))
        yield* run("insert into users (id) values (1)")
        yield* postponed("starving")
        yield* fill(users, [1])
        yield* resume
        yield* isRemoved(1)
      }).pipe(isolated())
    )

    it.effect("serves the primary and the other replicas while one is silent, and raises the alarm", () =>
      Effect.gen(function* () {
        yield* growLimits("replica", "query", "lag")
        const rules = [ofUsers("unheard")]
        const { on, resume } = yield* pausedReplica(rules)
        const proxy = yield* SilentProxy.before(yield* Server)
        const silent = yield* session(proxy.server)
        const logs = yield* startLogged(rules, { replicas: [silent.sql, on.sql] })
        proxy.silence()
        yield* fill(users, [1])
        yield* run("insert into users (id) values (1)")
        yield* Effect.all([isRemoved(1), postponed("unheard"), fill(users, [1]), resume, isRemoved(1)])
        yield* Effect.all([logs(/a replica cannot be read/), becomesHealthy("unheard", false)])
        assert.strictEqual(yield* count(), 1)
        proxy.admit()
        yield* Effect.all([drained, becomesHealthy("unheard")])
      }).pipe(isolated())
    )

    it.effect("does not remove an entry again and again while a replica refuses connections", () =>
      Effect.gen(function* () {
        const database = yield* value("current_database()")
        yield* run(`create role ${database} login`)
        const server = yield* Server
        const refusing = yield* session({ ...server, url: server.url.replace("//postgres", `//${database}`) })
        yield* run(`alter role ${database} nologin`)
        yield* run(`select pg_terminate_backend(pid) from pg_stat_activity where usename = '${database}'`)
        let removals = 0
        yield* start([ofUsers("refused", yield* intercepted(Effect.sync(() => removals++)))], {
          replicas: [refusing.sql]
        })
        yield* endlessLeases
        yield* run("insert into users (id) values (1)")
        yield* postponedAgain("refused", 4)
        assert.deepStrictEqual([removals, yield* count()], [1, 1])
      }).pipe(isolated())
    )
  })
)
