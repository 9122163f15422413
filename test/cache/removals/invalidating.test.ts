/** The form of a write. `tables/invalidations.test.ts` has the rules that it shares with all invalidations. */

import { AsyncLocalStorage } from "node:async_hooks"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch, Layer, Metric, Option, Request, Schema, Scope, Stream } from "effect"
import { Client, ClientMetrics, GhostDB, GhostDBTest, SocketTransport, TestCluster, Transactions } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { anotherProcess, inProcess } from "../../support/clusters.ts"
import { digestOf } from "../../support/digestOf.ts"
import { heal, pass, refuse, test } from "../../support/logged.ts"
import * as Requests from "../../support/Requests.ts"
import { standalone } from "../../support/standalone.ts"
import { persisted } from "../../support/stored.ts"
import { elsewhere, inA, inB, start } from "../table-driven/scenes.ts"

const names = GhostDB.store("name", Schema.String, { ttl: "1 hour" })
const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour", tags: ["pages"] })

class Save extends Request.Class<{ readonly id: string }, number> {}

/** A database that carries out a write when it is told to, whatever has become of the write's caller. */
const database = () => {
  let row = "old"
  let answer = () => {}
  const name = names.getOrElse(
    "1",
    Effect.sync(() => row)
  )
  return {
    name,
    page: pages.getOrElse("1", name),
    save: Effect.promise(() => new Promise<void>((resolve) => (answer = resolve))),
    saveAtOnce: Effect.sync(() => (row = "new")),
    commit: Effect.andThen(
      Effect.sync(() => {
        row = "new"
        answer()
      }),
      settle
    )
  }
}

describe("the invalidation follows the write", () => {
  for (const [how, end] of Object.entries<Effect.Effect<string, string>>({
    succeeds: Effect.succeed("result"),
    fails: Effect.fail("no answer"),
    dies: Effect.die("defect")
  })) {
    test(`if it ${how}, and its caller gets just that`, () =>
      Effect.gen(function* () {
        const { name, saveAtOnce } = database()
        yield* name
        const exit = yield* Effect.exit(Effect.andThen(saveAtOnce, end).pipe(names.invalidating("1")))
        expect(String(exit)).toBe(String(yield* Effect.exit(end)))
        expect(yield* elsewhere(name)).toBe("new")
      }))
  }

  type Form = (save: Effect.Effect<void>) => Effect.Effect<unknown, unknown, GhostDB>
  for (const [what, form] of Object.entries<Form>({
    "a write": names.invalidating("1"),
    "a write with forks": (save) => Effect.all([save, Effect.void], { concurrency: 2 }).pipe(names.invalidating("1")),
    "a write with a limit of its own": (save) => save.pipe(Effect.timeout("1 hour"), names.invalidating("1")),
    "a write beside one that fails": (save) =>
      Effect.all([save, Effect.fail("refused")], { concurrency: 2 }).pipe(names.invalidating("1")),
    "a write in a batch of requests": (save) => {
      const resolver = Requests.makeBatched((requests: ReadonlyArray<Save>) =>
        Effect.andThen(
          save,
          Effect.forEach(requests, (request) => Requests.succeed(request, requests.length), { discard: true })
        )
      )
      const one = (id: string) => Effect.request(new Save({ id }), resolver).pipe(names.invalidating(id))
      return Effect.forEach(["1", "2"], one, { concurrency: "unbounded" })
    },
    "a write in a transaction": (save) => save.pipe(names.invalidating("1"), Transactions.around)
  })) {
    test(`if the caller of ${what} is interrupted, and does not overtake it`, () =>
      Effect.gen(function* () {
        const { commit, name, save } = database()
        yield* name
        const caller = yield* start(form(save))
        const interrupting = yield* start(Effect.andThen(Fiber.interrupt(caller), Fiber.await(caller)))
        yield* pass(60_000)
        expect(yield* elsewhere(name)).toBe("old")
        yield* Effect.all([commit, Fiber.join(interrupting)])
        expect(yield* elsewhere(name)).toBe("new")
      }))
  }

  test("a timeout around it fails only when both have ended", () =>
    Effect.gen(function* () {
      const { commit, name, save } = database()
      yield* name
      const read = Effect.catch(
        Effect.as(Effect.timeout(save.pipe(names.invalidating("1")), 100), "in time"),
        () => name
      )
      const fiber = yield* start(read)
      yield* Effect.all([pass(1000), commit])
      expect(yield* Fiber.join(fiber)).toBe("new")
    }))

  test("a timeout inside it waits for the write too, or else is logged", (logged) =>
    Effect.gen(function* () {
      const { commit, name, save } = database()
      const fiber = yield* start(Effect.isFailure(save.pipe(Effect.timeout(100), names.invalidating("1"))))
      yield* Effect.all([pass(100), name, commit])
      expect(yield* Fiber.join(fiber)).toBe(true)
      expect([yield* name, logged("statement_timeout").length]).toBeOneOf([
        ["new", 0],
        ["old", 1]
      ])
      expect(yield* Effect.andThen(pass(5000), name)).toBe("new")
    }))
})

describe("a write that fails while a statement is on its way", () => {
  const refused = Effect.delay(Effect.fail("refused"), 10)
  type Form = (save: Effect.Effect<void>) => Effect.Effect<unknown, unknown>
  const abandoning: Form = (save) => Effect.andThen(Effect.forkDetach(save), refused)

  for (const [what, form] of Object.entries<Form>({
    "a stream": (save) =>
      Stream.make(save, refused).pipe(
        Stream.mapEffect((row) => row, { concurrency: 4 }),
        Stream.runDrain
      ),
    "a fork": abandoning,
    "a race with a failure": (save) => Effect.raceFirst(save, refused),
    "a defect": (save) => Effect.orDie(abandoning(save))
  })) {
    test(`is invalidated a second time: ${what}`, () =>
      Effect.gen(function* () {
        const { commit, name, page, save } = database()
        const fiber = yield* start(form(save).pipe(names.invalidating("1"), GhostDB.invalidatingTags(["pages"])))
        yield* Effect.all([pass(1000), elsewhere(page), commit, Fiber.await(fiber), pass(5000)])
        expect(yield* elsewhere(Effect.all([page, name]))).toEqual(["new", "new"])
      }))
  }

  const withoutAnswer = Transactions.fromCallback<object>((body) =>
    body({}).then(() => Promise.reject(new Error("the commit has timed out")))
  )
  type Body = Effect.Effect<unknown, unknown, GhostDB>
  for (const [what, form, gives] of [
    ["whose commit fails", (body: Body) => withoutAnswer(() => body), "new"],
    [
      "of your own that fails",
      (body: Body) => Transactions.around(Effect.andThen(body, Effect.fail("no answer"))),
      "new"
    ],
    [
      "that is rolled back, which needs none",
      (body: Body) => withoutAnswer(() => Effect.andThen(body, Effect.fail("refused"))),
      "old"
    ]
  ] as const) {
    test(`so it is with a transaction ${what}`, () =>
      Effect.gen(function* () {
        const { page, saveAtOnce } = database()
        const body = Effect.andThen(Effect.void.pipe(names.invalidating("1")), GhostDB.expireTags(["pages"]))
        yield* Effect.all([Effect.exit<unknown, unknown, GhostDB>(form(body)), page, saveAtOnce, pass(5000)])
        expect(yield* elsewhere(page)).toBe(gives)
      }))
  }

  test("the second removals keep their order", () =>
    Effect.gen(function* () {
      const [{ page, saveAtOnce }, arrives] = [database(), yield* Latch.make(true)]
      const slow = anotherProcess(yield* GhostDB, (command, _, send) =>
        command === "delete" ? arrives.whenOpen(send) : send
      )
      const write = Effect.fail("no answer").pipe(names.invalidating("1"), GhostDB.invalidatingTags(["pages"]))
      yield* Effect.all([Effect.exit(inProcess(slow)(write)), elsewhere(page), saveAtOnce, arrives.close, pass(5000)])
      yield* Effect.all([elsewhere(page), arrives.open, settle])
      expect(yield* elsewhere(page)).toBe("new")
    }))

  test("a second removal that meets an outage is retried, for its tenant", () =>
    Effect.gen(function* () {
      const plans = GhostDB.store("plan", Schema.String, { ttl: "1 hour" })
      const ofBoth = (row: string) =>
        Effect.forEach([inA, inB], (within) => within(plans.getOrElse("1", Effect.succeed(row))))
      yield* Effect.exit(inA(Effect.fail("no answer").pipe(plans.invalidating("1"))))
      yield* Effect.all([ofBoth("old"), refuse("delete"), pass(6000), heal, pass(300)])
      expect(yield* elsewhere(ofBoth("new"))).toEqual(["new", "old"])
    }))

  test("there is none after a write that succeeds, nor for values that live only in the cache", () =>
    Effect.gen(function* () {
      const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour", transactional: false })
      yield* Effect.void.pipe(names.invalidating("1"))
      yield* Effect.exit(Effect.fail("refused").pipe(sessions.invalidating("1")))
      yield* Effect.all([names.put("1", "new"), sessions.put("1", "new"), pass(60_000)])
      expect(yield* Effect.all([names.get("1"), sessions.get("1")])).toEqual([Option.some("new"), Option.some("new")])
    }))

  const logins = GhostDB.store("login", Schema.String, {
    ttl: "1 day",
    transactional: false,
    tags: (_, id) => [`logins:${id.split("/")[0]}`]
  })
  for (const [how, signingOut] of [
    ["GhostDB.invalidatingTags spares", GhostDB.invalidatingTags(["logins:ann"])],
    ["another store's invalidatingTags spares", names.invalidatingTags(["logins:ann"])],
    ["its own store's invalidatingTags spares", logins.invalidatingTags(["logins:ann"])]
  ] as const) {
    for (const [where, within] of [
      ["write", <A, E, R>(write: Effect.Effect<A, E, R>) => write],
      ["transaction", Transactions.around]
    ] as const) {
      test(`after a retried ${where}, ${how} a new session`, () =>
        Effect.gen(function* () {
          let attempts = 0
          const changePassword = Effect.suspend(() => (attempts++ === 0 ? Effect.fail("deadlock") : Effect.void))
          yield* logins.put("ann/1", "old")
          yield* Effect.retry(within(signingOut(changePassword)), { times: 1 })
          yield* logins.put("ann/2", "new")
          expect(yield* logins.get("ann/2")).toEqual(Option.some("new"))
          yield* pass(60_000)
          expect(yield* Effect.all([logins.get("ann/1"), logins.get("ann/2")])).toEqual([
            Option.none(),
            Option.some("new")
          ])
        }))
    }
  }

  test("awaitIdle does not wait for it, and a client that closes sends it", (logged) =>
    Effect.gen(function* () {
      const { name, saveAtOnce } = database()
      const failed = Effect.exit(Effect.fail("no answer").pipe(names.invalidating("1")))
      yield* elsewhere(Effect.all([failed, GhostDB.awaitIdle, name, saveAtOnce]))
      expect([yield* name, logged("are lost")]).toEqual(["new", []])
    }))

  it.live("a script that ends with the failure gives the statement a second", () =>
    Effect.gen(function* () {
      let failedAt = 0
      const failure = Effect.failSync(() => (failedAt = performance.now()))
      const { address } = yield* standalone()
      const client = Client.layer({ nodes: [address], attemptTimeout: "1 minute", deadline: "1 minute" })
      const script = Effect.provide(Layer.provide(client, SocketTransport.layer))
      yield* script(Effect.all([names.put("1", "old"), Effect.exit(failure.pipe(names.invalidating("1")))]))
      expect(performance.now() - failedAt).toBeGreaterThan(900)
    })
  )
})

describe("a write that does not end", () => {
  test("is logged once, with the remedy", (logged) =>
    Effect.gen(function* () {
      const { commit, save } = database()
      const fiber = yield* start(save.pipe(names.invalidating("1"), GhostDB.invalidatingTags(["pages"])))
      yield* pass(9999)
      expect(logged("invalidating")).toEqual([])
      yield* Effect.all([pass(1), commit, Fiber.join(fiber)])
      expect(logged("invalidating")).toEqual([expect.stringContaining("on the statement or its transaction")])
    }))

  test("but one that has ended is not", (logged) =>
    Effect.gen(function* () {
      yield* Effect.all([start(Effect.sleep(100).pipe(names.invalidating("1"))), pass(60_000)])
      expect(logged("invalidating")).toEqual([])
    }))
})

test("a write keeps its forks and its batch", () =>
  Effect.gen(function* () {
    const forked = yield* Effect.forkChild(Effect.delay(Effect.succeed("sent"), 10)).pipe(names.invalidating("1"))
    expect(yield* Effect.andThen(pass(10), Fiber.join(forked))).toBe("sent")
    const resolver = Requests.makeBatched((requests: ReadonlyArray<Save>) =>
      Effect.forEach(requests, (request) => Requests.succeed(request, requests.length), { discard: true })
    )
    const one = (id: string) => Effect.request(new Save({ id }), resolver).pipe(names.invalidating(id))
    expect(yield* Effect.forEach(["1", "2"], one, { concurrency: "unbounded" })).toEqual([2, 2])
  }))

test("in an outage, each removal is queued, logged and counted, and they keep their order", (logged) =>
  Effect.gen(function* () {
    const { page, saveAtOnce } = database()
    const pending = Effect.map(Metric.value(ClientMetrics.pendingRemovals), ({ count }) => count)
    const before = yield* Effect.tap(pending, () => Effect.all([page, refuse("delete")]))
    const write: Effect.Effect<string, never, GhostDB> = saveAtOnce.pipe(
      names.invalidating("1"),
      GhostDB.invalidatingTags(["pages"])
    )
    expect(yield* write).toBe("new")
    expect([(yield* pending) - before, logged("is being retried").length]).toEqual([1, 1])
    // The tag has expired, so another process builds the page again, from the old name.
    expect(yield* elsewhere(Effect.all([pages.get("1"), page]))).toEqual([Option.none(), "old"])
    yield* Effect.all([heal, pass(300)])
    expect([yield* elsewhere(page), yield* pending]).toEqual(["new", before])
  }))

describe("a client that closes", () => {
  const opened = Effect.gen(function* () {
    const scope = yield* Scope.make()
    const client = yield* Scope.provide((yield* TestCluster).client(), scope)
    return { there: inProcess(client), close: Scope.close(scope, Exit.void) }
  })

  type Form = (save: Effect.Effect<void>) => Effect.Effect<unknown, unknown, GhostDB>
  for (const [what, form] of Object.entries<Form>({
    "a write": names.invalidating("1"),
    "a transaction": (save) => Transactions.around(Effect.andThen(names.delete("1"), save))
  })) {
    test(`waits for ${what} and its invalidation`, (logged) =>
      Effect.gen(function* () {
        const [{ commit, name, save }, { close, there }] = [database(), yield* opened]
        yield* Effect.all([name, start(there(form(save)))])
        const closing = yield* start(close)
        yield* Effect.all([commit, Fiber.join(closing)])
        expect([yield* name, logged("are lost")]).toEqual(["new", []])
      }))
  }

  for (const [what, form] of Object.entries<Form>({
    writes: names.invalidating("1"),
    "uninterruptible writes": (save) => Effect.uninterruptible(save.pipe(names.invalidating("1"))),
    "writes in transactions": (save) =>
      Transactions.around(save.pipe(GhostDB.invalidatingTags(["users"]), names.invalidating("1"))),
    "transactions that delete": (save) => Transactions.around(Effect.andThen(names.delete("1"), save))
  })) {
    for (const durations of [[70], [70, 110]]) {
      test(`ends ${durations.length} workers that keep making ${what}, and loses no removal`, (logged) =>
        Effect.gen(function* () {
          let row = 0
          const [{ close, there }, current] = [yield* opened, Effect.sync(() => `${row}`)]
          const [name, save] = [names.getOrElse("1", current), Effect.sync(() => void row++)]
          const worker = (millis: number) => start(there(Effect.forever(form(Effect.delay(save, millis)))))
          const workers = yield* Effect.forEach(durations, worker)
          const closing = yield* start(close)
          for (let step = 0; step < 6; step++) yield* Effect.all([pass(40), name])
          yield* Fiber.join(closing)
          const exits = yield* Effect.forEach(workers, (fiber) =>
            Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe()))
          )
          expect(exits.map(Option.exists(Exit.isFailure))).not.toContain(false)
          expect([yield* name, logged("are lost"), logged("end your writers first").length]).toEqual([`${row}`, [], 1])
        }))
    }
  }

  for (const [what, form] of Object.entries<Form>({
    "a stream of writes": (save) =>
      Stream.range(1, 1000).pipe(
        Stream.flatMap(() => Stream.fromEffect(save.pipe(names.invalidating("1"))), { concurrency: 2 }),
        Stream.runDrain
      ),
    "a worker that goes on after any failure": (save) => Effect.forever(Effect.exit(save.pipe(names.invalidating("1"))))
  })) {
    test(`ends ${what}`, () =>
      Effect.gen(function* () {
        const { close, there } = yield* opened
        const [worker, closing] = [yield* start(there(form(Effect.sleep(100)))), yield* start(close)]
        yield* Effect.all([pass(100), Fiber.join(closing)])
        expect(Exit.isFailure(yield* Fiber.await(worker))).toBe(true)
      }))
  }

  test("stops a worker that comes back when it has closed", () =>
    Effect.gen(function* () {
      const [{ name, saveAtOnce }, { close, there }] = [database(), yield* opened]
      const worker = yield* start(
        there(Effect.all([names.delete("1"), Effect.sleep(100), saveAtOnce.pipe(names.invalidating("1"))]))
      )
      yield* Effect.all([close, pass(100)])
      expect([Exit.isFailure(yield* Fiber.await(worker)), yield* name]).toEqual([true, "old"])
    }))

  for (const [what, around] of Object.entries<(rest: Effect.Effect<unknown, unknown, GhostDB>) => ReturnType<Form>>({
    write: names.invalidating("other"),
    transaction: (rest) => Transactions.around(Effect.andThen(names.delete("other"), rest))
  })) {
    test(`lets a ${what} that it waits for begin further writes`, (logged) =>
      Effect.gen(function* () {
        const [{ name, saveAtOnce }, { close, there }] = [database(), yield* opened]
        const inner = Effect.all([saveAtOnce.pipe(names.invalidating("1")), Effect.void], { concurrency: 2 })
        const writer = yield* Effect.andThen(name, start(there(around(Effect.delay(inner, 100)))))
        const closing = yield* start(close)
        yield* Effect.all([pass(100), Fiber.join(writer), Fiber.join(closing)])
        expect([yield* name, logged("GhostDB")]).toEqual(["new", []])
      }))
  }

  test("does not stop the write of a finalizer", () =>
    Effect.gen(function* () {
      const [{ name, saveAtOnce }, { close, there }] = [database(), yield* opened]
      const last = Effect.ensuring(Effect.never, saveAtOnce.pipe(names.invalidating("1")))
      const [worker] = yield* Effect.all([start(there(last)), there(names.delete("1")), close])
      expect(yield* Effect.andThen(Effect.andThen(Fiber.interrupt(worker), Fiber.await(worker)), name)).toBe("new")
    }))

  test("nor the writes of a program whose client was closed from the start", () =>
    Effect.gen(function* () {
      const [{ name, saveAtOnce }, { close, there }] = [database(), yield* opened]
      const write = Effect.flatMap(Effect.forkChild(there(saveAtOnce.pipe(names.invalidating("1")))), Fiber.join)
      expect(yield* Effect.andThen(Effect.all([close, write, write]), name)).toBe("new")
    }))

  test("sends what waits for a retry, in its order", (logged) =>
    Effect.gen(function* () {
      const [{ page, saveAtOnce }, { close, there }] = [database(), yield* opened]
      yield* Effect.all([page, refuse("delete")])
      yield* there(saveAtOnce.pipe(names.invalidating("1"), pages.invalidatingTags(["pages"])))
      yield* Effect.all([page, heal, close])
      expect([yield* page, logged("are lost")]).toEqual(["new", []])
    }))

  test("goes on trying for a moment", (logged) =>
    Effect.gen(function* () {
      const [{ name, saveAtOnce }, { close, there }] = [database(), yield* opened]
      yield* Effect.all([name, refuse("delete"), there(saveAtOnce.pipe(names.invalidating("1")))])
      const closing = yield* start(close)
      yield* Effect.all([heal, Fiber.join(closing)])
      expect([yield* name, logged("are lost")]).toEqual(["new", []])
    }))

  test("names the keys of a call that has not ended", (logged) =>
    Effect.gen(function* () {
      const [{ inject, nodes }, { close, there }] = [yield* TestCluster, yield* opened]
      for (const node of nodes) yield* inject(node, "hang")
      yield* Effect.all([start(there(names.delete("1"))), close])
      expect(logged("before their calls have ended")).toEqual([expect.stringContaining(digestOf("name:1"))])
    }))

  test("gives up on a silent server, and names what is lost", (logged) =>
    Effect.gen(function* () {
      const [{ inject, nodes }, { close, there }] = [yield* TestCluster, yield* opened]
      for (const node of nodes) yield* inject(node, "hang")
      const caller = yield* start(there(names.delete("1")))
      yield* Effect.all([Effect.andThen(Fiber.interrupt(caller), Fiber.await(caller)), close])
      expect(logged("are lost")).toEqual([expect.stringContaining(digestOf("name:1"))])
    }))
})

describe("the repeat of a removal", () => {
  const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour", transactional: false })
  const failedBefore = Effect.all([refuse("delete"), Effect.exit(names.delete("1")), heal])

  test("leaves a value alone that the client has put since", () =>
    Effect.gen(function* () {
      yield* Effect.all([failedBefore, pages.delete("1"), pages.put("1", "new"), pass(300)])
      expect(yield* pages.get("1")).toEqual(Option.some("new"))
    }))

  test("is not sent for values that live only in the cache, nor for the calls of another fiber", () =>
    Effect.gen(function* () {
      yield* Effect.all([failedBefore, sessions.delete("1"), start(pages.delete("1"))])
      yield* Effect.all([elsewhere(Effect.all([sessions.put("1", "new"), pages.put("1", "new")])), pass(300)])
      expect(yield* Effect.all([sessions.get("1"), pages.get("1")])).toEqual([Option.some("new"), Option.some("new")])
    }))

  test("ends with the outage, though its fiber keeps writing", () =>
    Effect.gen(function* () {
      yield* failedBefore
      for (let count = 0; count < 5; count++) yield* Effect.all([pages.delete(`${count}`), pass(20)])
      yield* Effect.all([pages.delete("last"), elsewhere(pages.put("last", "new")), pass(300)])
      expect(yield* pages.get("last")).toEqual(Option.some("new"))
    }))

  test("follows a failed call of another fiber if it has failed too", () =>
    Effect.gen(function* () {
      // The retry of plain JSON is a `delete`, which can be refused while the tag's `put` is not.
      const parts = GhostDB.forSchema(Schema.String, { prefix: "part:" })
      const page = pages.getOrElse("1", parts.getOrElse("1", Effect.succeed("new")))
      yield* Effect.all([parts.put("1", "old"), page, refuse("put", "delete")])
      yield* Effect.all([
        start(parts.delete("1")),
        start(GhostDB.expireTags(["pages"])),
        heal,
        refuse("delete"),
        pass(300)
      ])
      expect(yield* elsewhere(page)).toBe("old")
      yield* Effect.all([heal, pass(300)])
      expect(yield* elsewhere(page)).toBe("new")
    }))
})

describe("a retry that is on its way does not remove a later value", () => {
  for (const way of ["remove", "clear"] as const) {
    test(`after a ${way} of Persistence`, () =>
      Effect.gen(function* () {
        const [arrives, db] = [yield* Latch.make(true), yield* GhostDB]
        const slow = anotherProcess(db, (command, _, send) => (command === "delete" ? arrives.whenOpen(send) : send))
        const store = yield* inProcess(slow)(persisted("app"))
        yield* Effect.all([store.set("1", ["old"]), refuse("delete")])
        yield* Effect.all([
          Effect.exit(way === "clear" ? store.clear : store.remove("1")),
          heal,
          arrives.close,
          pass(30)
        ])
        const setting = yield* start(store.set("1", ["new"]))
        yield* Effect.all([arrives.open, Fiber.join(setting), pass(300)])
        expect(yield* store.get("1")).toEqual(["new"])
      }))
  }

  test("nor does a clear that waits behind a wrapper", () =>
    Effect.gen(function* () {
      const store = yield* inProcess(anotherProcess(yield* GhostDB))(persisted("app"))
      yield* Effect.all([refuse("delete"), Effect.exit(store.clear), heal, store.set("1", ["new"]), pass(300)])
      expect(yield* store.get("1")).toEqual(["new"])
    }))
})

describe("a mistake in the call", () => {
  const options = { ttl: "1 hour", key: Schema.Struct({ id: Schema.Number }), prefix: "row:" } as const

  test("is a defect before the write", () =>
    Effect.gen(function* () {
      const { name, saveAtOnce } = database()
      const forms = [
        GhostDB.store("row", Schema.String, { ttl: "1 hour", namespace: "required" }).invalidating("1"),
        names.invalidatingMany(undefined as never),
        GhostDB.store("row", Schema.String, options).invalidating({} as never),
        GhostDB.forSchema(Schema.String, { prefix: "plain:" }).invalidating(7 as never),
        GhostDB.invalidatingTags(undefined as never)
      ]
      for (const form of forms) expect(String(yield* Effect.exit(form(saveAtOnce)))).toContain("IllegalArgument")
      expect(yield* name).toBe("old")
      expect(
        String(yield* Effect.exit(names.invalidating("1")<void, never, never>(Promise.resolve() as never)))
      ).toContain("takes the effect")
    }))
})

describe("outside any namespace", () => {
  const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour", namespace: "optional" })
  const session = (row: string) => sessions.getOrElse("token", Effect.succeed(row))

  test("a tenant ends a session that was read before the tenant was known", (logged) =>
    Effect.gen(function* () {
      yield* Effect.all([session("valid"), inA(sessions.delete("other"))])
      yield* inA(Effect.void.pipe(sessions.invalidating("token"), GhostDB.withoutNamespace))
      expect([yield* session("ended"), logged("namespace")]).toEqual(["ended", []])
    }))

  test("a tenant expires a tag for all, and is not warned", (logged) =>
    Effect.gen(function* () {
      const page = (row: string) => pages.getOrElse("1", Effect.succeed(row))
      yield* inB(page("old"))
      yield* inA(GhostDB.withoutNamespace(Effect.all([page("old"), pages.delete("2"), GhostDB.expireTags(["pages"])])))
      expect([yield* inB(page("new")), logged("namespace")]).toEqual(["new", []])
    }))
})

it("a write keeps the AsyncLocalStorage of its caller", async () => {
  const storage = new AsyncLocalStorage<number>()
  const db = await Effect.runPromise(
    Effect.provide(
      Effect.map(GhostDB, (db) => db),
      GhostDBTest
    )
  )
  const write = inProcess(db)(
    Effect.sync(() => storage.getStore()).pipe(names.invalidatingMany([]), GhostDB.invalidatingTags([]))
  )
  expect(await Promise.all([1, 2, 3].map((id) => storage.run(id, () => Effect.runPromise(write))))).toEqual([1, 2, 3])
})
