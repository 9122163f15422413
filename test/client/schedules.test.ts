/** The options `retry` and `revive` with schedules that never end. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Layer, Option, Result, Schedule } from "effect"
import { Client, type FailureReason, GhostDB, type GhostDBOptions, Ring, type Transport } from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"

type Outcome = ReturnType<Transport.Connections["post"]>

const nodes = ["a", "b", "c"]
const ring = Ring.make(nodes)
const first = Option.getOrThrow(Ring.lookup(ring, "key"))
const second = Option.getOrThrow(Ring.lookup(Ring.remove(ring, first), "key"))
const dead = Effect.map(topologyNow, ({ dead }) => dead.map(({ node }) => node))
const failing = (reason: FailureReason): Outcome => Effect.fail({ reason, detail: "" })

/** A client whose nodes have a hit for every key, unless `trouble` gives another outcome. */
const clientWith = (
  options: GhostDBOptions,
  trouble: (node: string, time: number, command: string) => Outcome | false,
  isolatesCallers = false
) => {
  const post = (node: string, command: string) =>
    Effect.flatMap(
      Clock.currentTimeMillis,
      (time) => trouble(node, time, command) || FakeTransport.hit(node, command, "")
    )
  const transport = FakeTransport.layer(post, { isolatesCallers })
  return Effect.provide(
    Client.layer({ nodes, dialect: "v2", ...options }).pipe(
      Layer.provide(transport),
      Layer.provideMerge(recorder().layer)
    )
  )
}

const succeeds = (call: Effect.Effect<unknown, unknown, GhostDB>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(Effect.result(call))
    yield* TestClock.adjust("5 seconds")
    return Result.isSuccess(yield* Fiber.join(fiber))
  })

describe.each([
  ["exponential", Schedule.exponential("10 millis")],
  ["spaced", Schedule.spaced("100 millis")],
  ["longer than the deadline", Schedule.spaced("1 minute")]
] as const)("with a retry that is %s,", (_, retry) => {
  for (const [name, call] of Object.entries({ get: GhostDB.get("key"), batch: GhostDB.getSomes(["key", "other"]) })) {
    it.effect.each([
      ["refuses", failing("Refused")],
      ["resets", failing("Reset")],
      ["takes no connection", Effect.delay(failing("ConnectTimeout"), 1000)],
      ["is behind a slow proxy", Effect.delay(Effect.succeed({ status: 502, body: "" }), 700)]
    ] as const)(`a ${name} fails over from a node that %s`, ([, outcome]) =>
      Effect.gen(function* () {
        expect([yield* succeeds(call), yield* dead]).toEqual([true, [first]])
      }).pipe(clientWith({ retry }, (node) => node === first && outcome))
    )

    it.effect.each(["5 seconds", "200 millis"] as const)(`a ${name} passes two killed nodes within %s`, (deadline) =>
      Effect.map(succeeds(call), (isDone) => expect(isDone).toBe(true)).pipe(
        clientWith({ retry, deadline }, (node) => [first, second].includes(node) && failing("Refused"))
      )
    )
  }
})

it.effect.each([
  ["there is no other node", { nodes: [first] }, failing("Refused")],
  ["keys do not fail over", { failover: "none" }, failing("Refused")],
  ["the node may still serve others", { failover: "whenDown" }, failing("Unreachable")],
  ["the node answers its pings", {}, failing("Reset")],
  ["the node has too many requests", {}, Effect.succeed({ status: 429, body: "" })]
] as const)("the retries use the whole deadline if %s", ([, options, outcome]) =>
  Effect.gen(function* () {
    expect([yield* succeeds(GhostDB.get("key")), yield* dead]).toEqual([true, []])
  }).pipe(
    clientWith(
      { retry: Schedule.spaced("100 millis"), revive: Schedule.recurs(0), ...options },
      (node, time, command) => node === first && command === "get" && time < 4850 && outcome
    )
  )
)

describe.each([
  ["in the background", false],
  ["in passing", true]
] as const)("when nodes are revived %s,", (_, isolatesCallers) => {
  const readFor = (seconds: number) =>
    Effect.replicateEffect(Effect.andThen(GhostDB.get("key"), TestClock.adjust(100)), 10 * seconds)

  it.effect("a node that has just died does not inherit another's long delay", () =>
    Effect.gen(function* () {
      yield* readFor(14.5)
      expect((yield* dead).toSorted()).toEqual([first, second].toSorted())
      yield* readFor(1)
      expect(yield* dead).toEqual([first])
    }).pipe(
      clientWith(
        { retry: Schedule.recurs(0), revive: Schedule.exponential("100 millis") },
        (node, time) => (node === first || (node === second && time >= 14_000 && time < 14_600)) && failing("Refused"),
        isolatesCallers
      )
    )
  )

  it.effect("a further death does not put off the ping that is due", () =>
    Effect.gen(function* () {
      yield* readFor(2.5)
      expect(yield* dead).toEqual([second])
    }).pipe(
      clientWith(
        { retry: Schedule.recurs(0), revive: Schedule.spaced("2 seconds") },
        (node, time) => node === (time < 1500 ? first : second) && failing("Refused"),
        isolatesCallers
      )
    )
  )
})
