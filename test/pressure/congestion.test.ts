/**
 * Stores behind a link that carries 100 values a second. The link moves with the test clock, so the machine's speed
 * changes nothing.
 */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Duration, Effect, Fiber, Layer, Option, Schema, type Scope, TestClock } from "effect"
import { GhostDB, NearCache, NodeServer } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../redis/observed.js"
import { isInstalled } from "../redis/programs.js"
import { shared } from "../redis/shared.js"
import { clientOf, topologyNow } from "../support/clients.js"
import { step, turns } from "../support/inTime.js"
import * as Link from "../support/Link.js"
import { recorder } from "../support/recorder.js"

const [perSecond, readTimeout, keys] = [100, 500, 1000]
const value = "x".repeat(4000)
const bytesPerSecond = perSecond * (value.length + 200)

const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })

const node = Effect.map(NodeServer.make({ port: 0 }), ({ port }) => ({
  port,
  clientAt: (address: string): Layer.Layer<GhostDB, unknown> => clientOf([{ address }])
}))

const redis = Effect.map(shared("server"), ([port = 0]) => {
  const prefix = ownPrefix()
  return { port, clientAt: (address: string) => Redis.layer({ url: `redis://${address}`, prefix }) }
})

interface Answer {
  readonly outcome: string
  readonly took: number
}

const count = (answers: ReadonlyArray<Answer>, outcome: string) =>
  answers.filter((one) => one.outcome === outcome).length

const sceneOn = Effect.fnUntraced(function* (link: Link.Link, direct: GhostDB["Type"]) {
  let [nextKey, peak] = [0, 0]

  /** Lets a step pass. The direct client's round trip shows that the server has answered what the link has sent. */
  const tick = Effect.gen(function* () {
    yield* Effect.all([turns, link.trickle(0), direct.get("barrier"), direct.get("barrier"), turns])
    peak = Math.max(peak, link.backlog() / bytesPerSecond)
    yield* Effect.all([link.trickle((bytesPerSecond * step) / 1000), turns, TestClock.adjust(step)])
  })

  const finish = <A, E>(fiber: Fiber.Fiber<A, E>) => Effect.raceFirst(Fiber.join(fiber), Effect.forever(tick))
  const run = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.flatMap(Effect.forkScoped(effect), finish)

  const lookUp = (key: string, store = pages) =>
    Effect.gen(function* () {
      const start = yield* Clock.currentTimeMillis
      const { outcome } = yield* store.lookup(key, Effect.succeed(value))
      return { outcome, took: (yield* Clock.currentTimeMillis) - start }
    })
  const next = () => `${nextKey++ % keys}`
  const read = Effect.suspend(() => lookUp(next()))

  /** Starts calls at a steady rate, and gives an effect that waits for their results. */
  const offer = Effect.fnUntraced(function* <A, E, R>(rate: number, seconds: number, call: Effect.Effect<A, E, R>) {
    const calls: Array<Fiber.Fiber<A, E>> = []
    for (let time = step; time <= 1000 * seconds; time += step) {
      while (calls.length < (rate * time) / 1000) calls.push(yield* Effect.forkScoped(call))
      yield* tick
    }
    return run(Effect.forEach(calls, Fiber.join))
  })

  /** `peak` is the longest time that the link would have needed for the replies that waited, in seconds. */
  return { direct, lookUp, next, offer, peak: () => peak, read, run }
})

type Scene = Effect.Effect.Success<ReturnType<typeof sceneOn>> & { readonly warnings: () => ReadonlyArray<string> }

for (const [name, server, isSkipped] of [
  ["a node", node, false],
  ["Redis", redis, !isInstalled]
] as const) {
  const test = (
    title: string,
    body: (scene: Scene) => Effect.Effect<unknown, unknown, GhostDB | Scope.Scope>,
    near: Layer.Layer<never, never, GhostDB> = Layer.empty
  ) =>
    it.scoped(title, () =>
      Effect.gen(function* () {
        const { clientAt, port } = yield* server
        const direct = yield* Effect.provide(GhostDB, yield* Layer.build(clientAt(`127.0.0.1:${port}`)))
        const entries = Array.from({ length: keys }, (_, key) => [`${key}`, value] as const)
        yield* Effect.provideService(pages.putMany(entries), GhostDB, direct)
        const link = yield* Link.make(port)
        const { layer, lines } = recorder()
        const warnings = () => lines.filter(({ level }) => /warn|error/i.test(level)).map(({ text }) => text)
        const program = Effect.gen(function* () {
          yield* GhostDB.get("connect")
          yield* link.freeze
          const scene = yield* sceneOn(link, direct)
          expect(count(yield* yield* scene.offer(60, 1, scene.read), "hit")).toBe(60)
          yield* body({ ...scene, warnings })
          yield* link.thaw
        })
        const client = Layer.provideMerge(near, clientAt(link.address))
        yield* program.pipe(Effect.scoped, Effect.provide(client), Effect.provide(layer))
      })
    )

  const survives =
    (overload: number, seconds: number) =>
    ({ offer, peak, read, warnings }: Scene) =>
      Effect.gen(function* () {
        const burst = yield* offer(overload * perSecond, seconds, read)
        yield* offer(60, 5, read)
        expect(count(yield* yield* offer(60, 1, read), "hit")).toBe(60)

        const answers = yield* burst
        const inTime = answers.filter(({ took }) => took <= 2.2 * readTimeout)
        expect(inTime.length / answers.length).toBeGreaterThan(0.9)
        expect(peak()).toBeLessThan((2 * overload * readTimeout) / 1000)
        expect(warnings()).toEqual([expect.stringMatching(/is congested.*readTimeout/)])
        expect((yield* topologyNow).dead).toEqual([])
        return answers
      })

  describe.skipIf(isSkipped)(`a full link to ${name}`, () => {
    test("sheds three times the reads that it carries, stays in use, and serves hits again afterwards", (scene) =>
      Effect.map(survives(3, 12)(scene), (answers) => expect(count(answers, "hit")).toBeGreaterThan(6 * perSecond)))

    test("does so if the overload is slight", survives(1.3, 8))

    test("does so if the overload is tenfold", survives(10, 6))

    test("does so behind a consistent near cache", survives(3, 6), NearCache.layer({ capacity: 10, consistent: true }))

    for (const limit of [1000, 400]) {
      test(`goes on answering callers who leave after ${limit} ms`, ({ offer, read }) =>
        Effect.gen(function* () {
          const impatient = Effect.timeoutOption(read, limit)
          yield* offer(3 * perSecond, 3, impatient)
          const answers = yield* yield* offer(3 * perSecond, 3, impatient)
          expect(answers.filter(Option.isSome).length / answers.length).toBeGreaterThan(0.4)
        }))
    }

    test("shed reads follow onOutage, and share their loads", ({ next, offer, read }) =>
      Effect.gen(function* () {
        yield* offer(3 * perSecond, 3, read)
        const strict = Effect.suspend(() => pages.getOrElse(next(), Effect.succeed(value), { onOutage: "fail" }))
        const errorOf = Effect.match(strict, {
          onFailure: ({ _tag, message }) => `${_tag}: ${message}`,
          onSuccess: () => ""
        })
        const failed = (yield* yield* offer(3 * perSecond, 2, errorOf)).filter(Boolean)
        expect(failed.length).toBeGreaterThan(2 * perSecond)
        for (const error of failed) expect(error).toMatch(/^NoMoreServers: .*congested/)

        let loads = 0
        const load = Effect.suspend(() => Effect.delay(Effect.succeed(`${value}${loads++}`), 200))
        const five = Effect.suspend(() => {
          const one = pages.getOrElse(next(), load)
          return Effect.all([one, one, one, one, one], { concurrency: "unbounded" })
        })
        const groups = yield* yield* offer(3 * perSecond, 2, five)
        expect(loads).toBeGreaterThan(perSecond)
        expect(loads).toBeLessThanOrEqual(groups.length)
      }))

    test("keeps writes and invalidations, in their order", ({ direct, offer, read, run, warnings }) =>
      Effect.gen(function* () {
        const writes = Effect.forEach(["a", "b"], (key) =>
          Effect.all([pages.put(key, "first"), pages.invalidating(key)(Effect.void), pages.put(`new ${key}`, "last")])
        )
        const writing = yield* Effect.forkScoped(writes)
        yield* offer(3 * perSecond, 5, read)
        yield* run(Fiber.join(writing))
        const stored = Effect.forEach(["a", "b", "new a", "new b"], (key) => pages.get(key))
        const [none, last] = [Option.none(), Option.some("last")]
        expect(yield* Effect.provideService(stored, GhostDB, direct)).toEqual([none, none, last, last])
        expect(warnings()).toEqual([expect.stringMatching(/is congested/)])
      }))

    test("lets plain commands and stores without readTimeout wait", ({ lookUp, next, offer, read, run, warnings }) =>
      Effect.gen(function* () {
        const patient = GhostDB.store("page", Schema.String, { ttl: "1 hour", readTimeout: Duration.infinity })
        const others = Effect.suspend(() => Effect.zip(lookUp(next(), patient), GhostDB.get("page:1")))
        const results = yield* Effect.forkScoped(Effect.forEach([1, 2, 3], () => Effect.delay(others, 500)))
        yield* offer(3 * perSecond, 4, read)
        for (const [{ outcome }, plain] of yield* run(Fiber.join(results)))
          expect([outcome, plain._tag]).toEqual(["hit", "Some"])
        expect(warnings()).toHaveLength(1)
      }))

    test("serves whole bursts again, although each would be shed in a congestion", ({ offer, read }) =>
      Effect.gen(function* () {
        const page = Effect.forEach(Array.from({ length: 30 }), () => read, { concurrency: "unbounded" })
        yield* offer(3 * perSecond, 4, read)
        yield* offer(1, 5, page)
        expect(count((yield* yield* offer(1, 2, page)).flat(), "hit")).toBe(60)
      }))

    test("gives a job its hits back, although its shed callers return sooner and keep the link full", (scene) =>
      Effect.gen(function* () {
        const { next, offer, read } = scene
        let loads = 0
        const load = Effect.sync(() => loads++).pipe(Effect.delay(400), Effect.as(value))
        const caller = Effect.forever(Effect.suspend(() => pages.getOrElse(next(), load)))
        for (let callers = 0; callers < 150; callers++) yield* Effect.forkScoped(caller)
        yield* offer(1, 2, read)
        yield* offer(3 * perSecond, 1, read)
        yield* offer(1, 7, read)
        const before = loads
        yield* offer(1, 6, read)
        expect(before).toBeGreaterThan(perSecond)
        expect(loads).toBe(before)
      }))

    /** Each takes the link for three seconds, six times `readTimeout`. */
    const harmless: Record<string, (scene: Scene) => Effect.Effect<ReadonlyArray<boolean>, unknown, GhostDB>> = {
      "one large value": ({ direct, lookUp }) =>
        Effect.provideService(pages.put("large", value.repeat(200)), GhostDB, direct).pipe(
          Effect.zipRight(lookUp("large")),
          Effect.map(({ outcome }) => [outcome === "hit"])
        ),
      "one large batch": ({ next }) => {
        const loadAll = (missing: ReadonlyArray<string>) => Effect.succeed(new Map(missing.map((key) => [key, ""])))
        const batch = pages.getOrElseMany(Array.from({ length: 300 }, next), loadAll)
        return Effect.map(batch, (found) => [...found.values()].map((one) => one === value))
      },
      "one burst": ({ read }) => job(read, 300, 300),
      "a job with 150 callers": ({ read }) => job(read, 900, 150)
    }
    const job = (read: Scene["read"], length: number, concurrency: number) =>
      Effect.forEach(Array.from({ length }), () => Effect.map(read, ({ outcome }) => outcome === "hit"), {
        concurrency
      })

    for (const [what, work] of Object.entries(harmless)) {
      test(`costs ${what} no hit, nor the reads beside it`, (scene) =>
        Effect.gen(function* () {
          const working = yield* Effect.forkScoped(work(scene))
          const beside = yield* scene.offer(10, 4, scene.read)
          expect(new Set(yield* scene.run(Fiber.join(working)))).toEqual(new Set([true]))
          expect(count(yield* beside, "hit")).toBe(40)
          expect(scene.warnings()).toEqual([])
        }))
    }

    test("costs a short overload no hit", ({ offer, read, warnings }) =>
      Effect.gen(function* () {
        const [burst, after] = [yield* offer(3 * perSecond, 0.8, read), yield* offer(60, 5, read)]
        expect([count(yield* burst, "hit"), count(yield* after, "hit"), warnings()]).toEqual([240, 300, []])
      }))
  })
}
