/** `GhostDB.audited`: audits that belong to a client, whichever fiber reads, and the entries that a test leaves behind. */
import { AsyncLocalStorage } from "node:async_hooks"
import { describe, expect, it } from "@effect/vitest"
import {
  Clock,
  Context,
  Data,
  Deferred,
  Effect,
  Exit,
  Fiber,
  Latch,
  Layer,
  ManagedRuntime,
  Queue,
  Schema
} from "effect"
import { GhostDB, GhostDBTest, NearCache, TestCluster } from "effect-ghostdb"
import { defectOf } from "../../support/exits.ts"
import { recorder } from "../../support/recorder.ts"

const names = GhostDB.store("name", Schema.String, { ttl: "1 hour" })
const Audited = GhostDB.audited(GhostDBTest)

class NotFound extends Data.TaggedError("NotFound")<object> {}

/** A table with one row, whose writes invalidate nothing. */
const table = (key = "7") => {
  const state = { row: "old" as string | undefined, loads: 0 }
  const query = Effect.suspend(() => {
    state.loads++
    return state.row === undefined ? Effect.fail(new NotFound()) : Effect.succeed(state.row)
  })
  const write = (row: string | undefined) => Effect.sync(() => void Object.assign(state, { row }))
  return { state, query, write, read: names.getOrElse(key, query) }
}

type Handler = Effect.Effect<unknown, unknown, GhostDB>

/** Runs handlers in a fiber of its layer, and answers 500 if one fails, as an HTTP server does. */
class Server extends Context.Service<Server, (handler: Handler) => Effect.Effect<unknown>>()("test/audited/Server") {}

const ServerLive = Layer.effect(
  Server,
  Effect.gen(function* () {
    const requests = yield* Queue.unbounded<readonly [Handler, Deferred.Deferred<unknown>]>()
    const serve = Effect.flatMap(Queue.take(requests), ([handler, reply]) =>
      Effect.flatMap(Effect.exit(handler), (exit) => Deferred.succeed(reply, Exit.isSuccess(exit) ? exit.value : 500))
    )
    yield* Effect.forkScoped(Effect.forever(serve))
    return (handler: Handler) =>
      Effect.flatMap(Deferred.make<unknown>(), (reply) =>
        Effect.andThen(Queue.offer(requests, [handler, reply]), Deferred.await(reply))
      )
  })
)

const request = (handler: Handler) => Effect.flatMap(Server, (send) => send(handler))

/** The report with which a test fails, or "" if it passes. */
const reportOf = <R = never>(...steps: ReadonlyArray<Effect.Effect<unknown, unknown, R>>) =>
  Effect.map(Effect.exit(GhostDB.auditAll(Effect.forEach(steps, (step) => step))), (exit) =>
    Exit.isSuccess(exit) ? "" : defectOf(exit) || "it has failed without a report"
  )

/** Runs an effect on a layer, and gives it the lines that were logged with a text. */
const withLog = <A, E, R, Out>(
  layer: Layer.Layer<Out, unknown>,
  body: (logged: (text: string) => ReadonlyArray<string>) => Effect.Effect<A, E, R>
) => {
  const { layer: logger, lines } = recorder()
  const logged = (part: string) => lines.map(({ text }) => text).filter((text) => text.includes(part))
  return body(logged).pipe(Effect.provide(layer), Effect.provide(logger))
}

describe("a server that tests share", () => {
  const near = NearCache.layer({ capacity: 10, ttl: "1 hour", consistent: false })
  const layers: Record<string, Layer.Layer<Server, unknown>> = {
    "beside its client": Layer.provideMerge(ServerLive, Audited),
    "that hides its client": Layer.provide(ServerLive, Audited),
    "with a near cache above the audited layer": Layer.provide(ServerLive, Layer.provide(near, Audited)),
    "on a fresh client": Layer.provide(ServerLive, GhostDB.audited(Layer.fresh(GhostDBTest))),
    "inside the audited layer": GhostDB.audited(Layer.provideMerge(ServerLive, GhostDBTest))
  }
  for (const [what, layer] of Object.entries(layers)) {
    it.effect(`fails the test that gets an outdated hit, and no other: one ${what}`, () =>
      Effect.gen(function* () {
        const { read, write } = table()
        expect(yield* reportOf(request(read), request(read))).toBe("")
        expect(yield* reportOf(write("new"), request(read))).toMatch(
          /has served an outdated entry for the key "name:7"/
        )
        expect(yield* reportOf(request(read), request(read))).toBe("")
      }).pipe(Effect.provide(layer))
    )
  }

  it("is audited if the first test starts it, in a runtime that the tests do not know", async () => {
    const { read, write } = table()
    const runtime = ManagedRuntime.make(Audited)
    const fetch = Effect.promise(() => runtime.runPromiseExit(read))
    const reports = await Effect.runPromise(Effect.all([reportOf(fetch, write("new")), reportOf(fetch, fetch)]))
    await runtime.dispose()
    expect(reports).toEqual([expect.stringContaining("at the end of the test"), ""])
  })

  it.effect("reports to the running test, although an earlier one has started it", () =>
    Effect.gen(function* () {
      const { read, write } = table()
      const server = yield* GhostDB.auditAll(Layer.build(Layer.provide(ServerLive, Audited)))
      const report = reportOf(request(read), write("new"), request(read))
      expect(yield* Effect.provide(report, server)).toContain("has served")
    })
  )

  it.effect("fails the request and logs the report if no test runs", () =>
    withLog(Layer.provide(ServerLive, Audited), (logged) =>
      Effect.gen(function* () {
        const { read, write } = table()
        expect(yield* Effect.all([request(read), write("new"), request(read)])).toEqual(["old", undefined, 500])
        expect(logged("has served")).toHaveLength(1)
        expect(yield* reportOf(request(read))).toBe("")
      })
    )
  )

  for (const provide of ["provide", "provideMerge"] as const) {
    it.effect(`makes auditAll warn once if its layer is not audited, with ${provide}`, () =>
      withLog<void, never, Server, Server>(
        provide === "provide" ? Layer.provide(ServerLive, GhostDBTest) : Layer.provideMerge(ServerLive, GhostDBTest),
        (logged) =>
          Effect.gen(function* () {
            const { read, write } = table()
            expect(yield* reportOf(request(read), write("new"))).toBe("")
            expect(logged("GhostDB.audited")).toEqual([])
            expect([yield* reportOf(request(read)), yield* reportOf(request(read))]).toEqual(["", ""])
            expect(logged("GhostDB.audited")).toHaveLength(1)
          })
      )
    )
  }
})

it.effect("without the layer, auditAll checks nothing at the end, and does not warn of its own hits", () =>
  withLog(GhostDBTest, (logged) =>
    Effect.gen(function* () {
      const { read, state, write } = table()
      expect(yield* reportOf(read, read, write("new"))).toBe("")
      expect([state.loads, logged("GhostDB")]).toEqual([2, []])
    })
  )
)

describe("an entry that a test leaves behind", () => {
  const test = (title: string, body: (logged: (text: string) => ReadonlyArray<string>) => Handler) =>
    it.effect(title, () => withLog(Audited, body))

  test("is reported if it is outdated, and removed", () =>
    Effect.gen(function* () {
      const { read, write } = table()
      expect(yield* reportOf(read, write("new"))).toMatch(/at the end of the test, with an outdated entry.*"name:7"/)
      expect(yield* read).toBe("new")
    }))

  test("is reported if its row is gone, for a tenant, and in a batch, all in one report", () =>
    Effect.gen(function* () {
      const [gone, tenant, batch] = [table("gone"), table("tenant"), table()]
      const report = yield* reportOf(
        gone.read,
        names.getOrElseMany(["1", "2"], () => Effect.map(batch.query, (row) => ({ 1: "same", 2: row }))),
        GhostDB.withNamespace(tenant.read, "acme"),
        ...[gone.write(undefined), tenant.write("new"), batch.write("new")]
      )
      for (const part of ['"name:gone"', 'in the namespace "acme"', '"name:2"']) expect(report).toContain(part)
      expect(report).not.toContain('"name:1"')
    }))

  test("is no fault if it is invalidated, may lag, or only has a time stamp", () =>
    Effect.gen(function* () {
      const { query, read, write } = table()
      const lagging = GhostDB.store("lagging", Schema.String, { ttl: "1 hour", audit: false })
      const stamp = names.getOrElse("stamp", Effect.map(Clock.currentTimeMillis, String))
      expect(yield* reportOf(read, lagging.getOrElse("7", query), stamp, write("new"), names.delete("7"))).toBe("")
    }))

  test("is loaded with the services and the asynchronous context of its caller", () =>
    Effect.gen(function* () {
      class User extends Context.Service<User, string>()("test/audited/User") {}
      const storage = new AsyncLocalStorage<string>()
      const load = Effect.map(User, (user) => `${user} ${storage.getStore()}`)
      const read = Effect.provide(
        Effect.provideService(names.getOrElse("7", load), User, "Ann"),
        yield* Effect.context<GhostDB>()
      )
      expect(yield* reportOf(Effect.promise(() => storage.run("request", () => Effect.runPromise(read))))).toBe("")
      expect(yield* GhostDB.storeStats).toMatchObject([{ audited: 1, failedAudits: 0 }])
    }))

  test("causes only a warning if its load needs a connection that is closed by then", (logged) =>
    Effect.gen(function* () {
      let isOpen = true
      const closed = new Error("the connection is closed")
      const failures = [Effect.die(closed), Effect.fail(closed), Effect.fail({ _tag: "SqlError", cause: closed })]
      const reads = failures.map((failure: Effect.Effect<never, unknown>, at) =>
        names.getOrElse(
          `${at}`,
          Effect.suspend(() => (isOpen ? Effect.succeed("row") : failure))
        )
      )
      expect(
        yield* reportOf(
          ...reads,
          Effect.sync(() => (isOpen = false))
        )
      ).toBe("")
      expect(logged("has no result")).toHaveLength(1)
      expect(yield* GhostDB.storeStats).toMatchObject([{ failedAudits: 3 }])
    }))

  test("fails the test that has outdated it, although an earlier one has loaded it", () =>
    Effect.gen(function* () {
      const { read, write } = table()
      expect([yield* reportOf(read), yield* reportOf(write("new"))]).toEqual(["", expect.stringContaining("name:7")])
    }))

  test("fails no test if the suite has emptied its table between two", () =>
    Effect.gen(function* () {
      const { read, write } = table()
      expect([yield* reportOf(read), yield* write(undefined), yield* reportOf()]).toEqual(["", undefined, ""])
    }))

  test("is one of at most 50 that a later test loads again", () =>
    Effect.gen(function* () {
      const { query, state } = table()
      yield* reportOf(Effect.forEach(Array(80).keys(), (at) => names.getOrElse(`${at}`, query)))
      expect(state.loads).toBe(2 * 80)
      yield* reportOf()
      expect(state.loads).toBe(2 * 80 + 2 * 50)
    }))

  test("fails its own test, and not one that runs beside it", () =>
    Effect.gen(function* () {
      const { read, write } = table()
      const [began, end] = [yield* Latch.make(), yield* Latch.make()]
      const other = yield* Effect.forkChild(reportOf(began.open, table("8").read, end.await))
      expect(yield* reportOf(began.await, read, write("new"))).toContain("name:7")
      expect(yield* Effect.andThen(end.open, Fiber.join(other))).toBe("")
    }))

  test("does not hide why a test has failed", () =>
    Effect.gen(function* () {
      const { read, write } = table()
      expect(yield* reportOf(read, write("new"), Effect.die("an assertion"))).toBe("an assertion")
    }))

  it.effect("is reported if the test provides the layer itself, whatever runs beside it", () =>
    Effect.gen(function* () {
      const [faulty, right] = [table(), table()]
      const tests = [Effect.all([faulty.read, faulty.write("new")]), Effect.all([right.read, right.read])]
      const reports = yield* Effect.forEach(tests, (test: Handler) => reportOf(Effect.provide(test, Audited)), {
        concurrency: 2
      })
      expect(reports).toEqual([expect.stringContaining("at the end of the test"), ""])
    })
  )

  it("does not give a later test the services of the test that has read it", async () => {
    class User extends Context.Service<User, string>()("test/audited/User") {}
    const runtime = ManagedRuntime.make(Audited)
    const read = GhostDB.auditAll(Effect.flatMap(User, (own) => names.getOrElse(own, Effect.succeed(own))))
    for (const user of ["ann", "bea", "cy"])
      expect(await runtime.runPromise(Effect.provideService(read, User, user))).toBe(user)
    await runtime.dispose()
  })

  it.effect("does not keep a test from ending while the nodes hang", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const hang = Effect.forEach(cluster.nodes, (node) => cluster.inject(node, "hang"))
      expect(yield* reportOf(table().read, hang)).toBe("")
    }).pipe(Effect.provide(GhostDB.audited(TestCluster.layer())))
  )
})
