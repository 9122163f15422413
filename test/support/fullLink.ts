/**
 * The scene of the tests of congestion: stores behind a link that carries 100 values a second. The link moves with the test clock, so the machine's speed
 * changes nothing.
 */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Layer, Schema, type Scope } from "effect"
import { GhostDB, NodeServer } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../redis/observed.ts"
import { isInstalled } from "../redis/programs.ts"
import { shared } from "../redis/shared.ts"
import { clientOf, topologyNow } from "./clients.ts"
import { step, turns } from "./inTime.ts"
import * as Link from "./Link.ts"
import { recorder } from "./recorder.ts"
import * as TestClock from "./TestClock.ts"

export const [perSecond, readTimeout, keys] = [100, 500, 1000]
export const value = "x".repeat(4000)
const bytesPerSecond = perSecond * (value.length + 200)

export const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })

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

export const count = (answers: ReadonlyArray<Answer>, outcome: string) =>
  answers.filter((one) => one.outcome === outcome).length

const sceneOn = Effect.fnUntraced(function* (link: Link.Link, direct: GhostDB["Service"]) {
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

export type Scene = Effect.Success<ReturnType<typeof sceneOn>> & {
  readonly warnings: () => ReadonlyArray<string>
}

/** Registers a test that runs on one kind of server, with a near cache if one is given. */
const testOn =
  (server: typeof node | typeof redis) =>
  (
    title: string,
    body: (scene: Scene) => Effect.Effect<unknown, unknown, GhostDB | Scope.Scope>,
    near: Layer.Layer<never, never, GhostDB> = Layer.empty
  ) =>
    it.effect(title, () =>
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

/** Registers the same tests for a node and for Redis. */
export const onFullLinks = (register: (test: ReturnType<typeof testOn>) => void) => {
  describe("a full link to a node", () => register(testOn(node)))
  describe.skipIf(!isInstalled)("a full link to Redis", () => register(testOn(redis)))
}

/** Overloads the link by a factor, and expects that reads stay quick and that hits return. */
export const survives =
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
