/**
 * From the start of a trouble until the client has noticed it, every call here has an `Effect.timeout` that is shorter
 * than the client's own time limits. No reply has to arrive within that timeout, which a busy machine might not manage.
 */

import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Layer, Option, Schedule, Schema, Scope } from "effect"
import { FetchHttpClient } from "effect/http"
import {
  FetchTransport,
  GhostDB,
  type GhostDBOptions,
  HttpClientTransport,
  NearCache,
  NodeServer,
  Ring,
  SocketTransport,
  Transport
} from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import { clientOf, topologyNow } from "../support/clients.ts"
import * as Link from "../support/Link.ts"
import { patient } from "../support/patient.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { poll } from "../support/until.ts"

const timeout = 100
const brisk = { attemptTimeout: "400 millis", deadline: "2 seconds" } as const

/** A link to a server, which refuses connections once it is killed. */
const linkTo = Effect.fnUntraced(function* (port: number) {
  const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
  return { ...(yield* Scope.provide(Link.make(port), scope)), kill: Scope.close(scope, Exit.void) }
})

/** With `isAlone`, the client knows only the server behind the link. */
type Options = GhostDBOptions & { readonly isAlone?: true }

/** Two nodes, of which the one behind the link has the keys. */
const nodesOver = (transport: Layer.Layer<Transport.Transport>) =>
  Effect.fnUntraced(function* ({ isAlone, ...options }: Options) {
    const [owner, other] = yield* NodeServer.cluster({ nodes: 2, host: "127.0.0.1" })
    const link = yield* linkTo(Number(owner!.address.split(":")[1]))
    const ring = Ring.make([link.address, other!.address], { replicas: 100 })
    const keys = Array.from({ length: 500 }, (_, at) => `${at * 7919}`).filter((key) =>
      [key, `price:${key}`].every((one) => Option.contains(Ring.lookup(ring, one), link.address))
    )
    const retry = Schedule.max([Schedule.spaced(2 * timeout), Schedule.recurs(2)])
    return {
      link,
      keys: keys.slice(0, 3),
      layer: clientOf(isAlone ? [link] : [link, other!], { replicas: 100, retry, ...options }, transport)
    }
  })

const redis = Effect.fnUntraced(function* ({ attemptTimeout, deadline }: GhostDBOptions) {
  const link = yield* linkTo((yield* Servers.start(yield* Servers.freePort)).port)
  return {
    link,
    keys: ["a", "b", "c"],
    layer: Redis.layer({ url: `redis://${link.address}`, attemptTimeout, deadline })
  }
})

const handWritten = (change: (connections: Transport.Connections) => Transport.Connections) =>
  Layer.succeed(Transport.Transport, { connect: (settings) => Effect.map(SocketTransport.connect(settings), change) })

const backEnds = {
  sockets: nodesOver(SocketTransport.layer),
  fetch: nodesOver(FetchTransport.layer),
  HttpClient: nodesOver(Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)),
  "a transport that only posts": nodesOver(
    handWritten(({ interrupt, post, release }) => ({ interrupt, post, release }))
  ),
  "a wrapped transport": nodesOver(handWritten((own) => ({ ...own, exchange: (...parts) => own.exchange!(...parts) }))),
  Redis: redis
}

type Call = (keys: ReadonlyArray<string>, readTimeout: number) => Effect.Effect<unknown, unknown, GhostDB>

const prices = (readTimeout: number, tags?: ReadonlyArray<string>) =>
  GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags, readTimeout: `${readTimeout} millis` })

const commands: Record<string, Call> = {
  get: ([key = ""]) => GhostDB.get(key),
  put: ([key = ""]) => GhostDB.put(key, 1),
  getMany: (keys) => GhostDB.getSomes(keys),
  deleteMany: (keys) => GhostDB.deleteMany(keys)
}

const reads: Record<string, Call> = {
  "a tagged getOrElse": ([key = ""], readTimeout) => prices(readTimeout, ["prices"]).getOrElse(key, Effect.succeed(1)),
  getOrElseMany: (keys, readTimeout) =>
    prices(readTimeout).getOrElseMany(keys, (missing) => Effect.succeed(new Map(missing.map((key) => [key, 1]))))
}

const dead = Effect.map(topologyNow, ({ dead }) => dead.map(({ node }) => node))

const untilSuccess = (call: ReturnType<Call>) => poll(Effect.exit(call), Exit.isSuccess)

for (const [name, start] of Object.entries(backEnds)) {
  const test = (
    title: string,
    options: Options,
    body: (scene: Effect.Success<ReturnType<typeof redis>>) => ReturnType<Call>
  ) =>
    it.live(title, () =>
      Effect.flatMap(start(options), (scene) => Effect.provide(body(scene), scene.layer)).pipe(
        Effect.provide(recorder().layer)
      )
    )

  describe.skipIf(name === "Redis" && !isInstalled).concurrent(`on ${name},`, () => {
    for (const [what, call] of Object.entries({ ...commands, ...reads })) {
      for (const [trouble, cause] of [
        ["frozen", "freeze"],
        ["killed", "kill"]
      ] as const) {
        test(`${what} gives a ${trouble} server up`, brisk, ({ keys, link }) =>
          Effect.gen(function* () {
            // The circuit breaker's own probe must not be what finds the trouble.
            const one = call(keys, 3_600_000)
            yield* Effect.andThen(untilSuccess(one), link[cause])
            const deadAfterCall = Effect.andThen(Effect.exit(Effect.timeout(one, timeout)), dead)
            yield* poll(deadAfterCall, (all) => all.join().includes(link.address))
            // The only Redis has no other server to fail over to, so its commands fail at once instead.
            yield* untilSuccess(name === "Redis" ? Effect.timeout(Effect.result(one), timeout) : one)
          })
        )
      }

      const touchy = { ...patient, failureThreshold: 1, retry: Schedule.recurs(0), revive: Schedule.recurs(0) }
      test(`${what} leaves a healthy server live`, touchy, ({ keys, link }) =>
        Effect.gen(function* () {
          const one = call(keys, 3_600_000)
          const hurried = Effect.replicateEffect(Effect.timeoutOption(one, 1), 20)
          yield* hurried
          // The replies are held, so that these calls are interrupted on any machine.
          yield* link.freeze
          expect((yield* hurried).filter(Option.isSome)).toEqual([])
          yield* Effect.andThen(link.thaw, one)
          expect(yield* dead).toEqual([])
        })
      )
    }

    const endless = { attemptTimeout: "1 hour", deadline: "1 hour", isAlone: true } as const
    for (const [what, read] of Object.entries(reads)) {
      for (const when of ["before its first read", "later", "behind a consistent near cache"]) {
        test(`${what} bypasses a server that freezes ${when}`, endless, ({ keys, link }) =>
          Effect.gen(function* () {
            const one = read(keys, 3 * timeout)
            if (when !== "before its first read") yield* Effect.replicateEffect(one, 3)
            yield* link.freeze
            yield* untilSuccess(Effect.timeout(one, timeout))
            expect(yield* dead).toEqual([])
          }).pipe(
            Effect.provide(when.includes("near") ? NearCache.layer({ capacity: 100, consistent: true }) : Layer.empty)
          )
        )
      }
    }
  })
}

it.live.skipIf(!isInstalled)("writes fail at once when Redis has refused them for attemptTimeout", () =>
  Effect.gen(function* () {
    const server = yield* Servers.start(yield* Servers.freePort, "--min-replicas-to-write", "1")
    const db = yield* Redis.make({ url: Servers.urlOf(server), attemptTimeout: "1 second" })
    const error = Effect.timeoutOption(Effect.flip(db.put("key", 1)), timeout)
    yield* poll(
      error,
      Option.exists(({ message }) => message.includes("NOREPLICAS"))
    )
  }).pipe(Effect.provide(recorder().layer))
)

for (const between of ["a pause", "writes"])
  it.effect.skipIf(!isInstalled)(`brief refusals of Redis with ${between} between them do not add up`, () =>
    Effect.gen(function* () {
      const server = yield* Servers.start(yield* Servers.freePort, "--min-replicas-to-write", "1")
      const db = yield* Redis.make({ url: Servers.urlOf(server), ...patient, attemptTimeout: "1 second" })
      /** Starts a put, and waits for its refusal, which comes before the answer to a later command. */
      const refusedPut = Effect.tap(Effect.forkChild(db.put("key", 1)), () =>
        Effect.repeat(db.get("key"), { times: 1 })
      )
      const abandonPut = Effect.andThen(
        Effect.flatMap(refusedPut, (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))),
        TestClock.adjust(20)
      )
      const needReplicas = (count: number) => Servers.call(server, "config", "set", "min-replicas-to-write", count)
      const gap =
        between === "a pause"
          ? TestClock.adjust(2000)
          : Effect.asVoid(Effect.all([needReplicas(0), db.put("key", 1), TestClock.adjust(700), needReplicas(1)]))
      yield* Effect.all([db.get("key"), abandonPut, gap, abandonPut, gap, abandonPut])
      const waiting = yield* refusedPut
      yield* Effect.andThen(needReplicas(0), TestClock.adjust(20))
      expect(yield* Fiber.join(waiting)).toBe("STORED")
    }).pipe(Effect.provide(recorder().layer))
  )
