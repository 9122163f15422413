import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Cause, Effect, Layer, Option, Result, Schedule } from "effect"
import { type ClientOptions, GhostDB } from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { inTime } from "../../support/inTime.ts"
import { client, failureOf, greet, type Node, reasonsOf, topologyWhere } from "../../support/scene.ts"

describe.concurrent("a cluster that never answers", () => {
  const cluster = Effect.fnUntraced(function* (options: Partial<ClientOptions>) {
    const nodes = yield* Effect.all([HostileServer.make(), HostileServer.make(), HostileServer.make()])
    const context = yield* Layer.build(client(nodes, options))
    yield* Effect.provide(greet, context)
    yield* Effect.forEach(nodes, ({ behave }) => behave("accepts and never answers", "badly"))
    return { nodes, context }
  })

  /** Every command by name. */
  const commands = ({ address }: Node) =>
    [
      ["get", GhostDB.get("key")],
      ["put", GhostDB.put("key", 1)],
      ["add", GhostDB.add("key", 1)],
      ["delete", GhostDB.delete("key")],
      ["flush", GhostDB.flush],
      ["ping", GhostDB.ping],
      ["nodeSize", GhostDB.nodeSize(address)],
      ["leader", GhostDB.leader],
      ["getSnitchMetrics", GhostDB.getSnitchMetrics],
      ["getWatchdogMetrics", GhostDB.getWatchdogMetrics]
    ] as const

  /** The failure of a command. Without the limit under test, the command would take an hour. */
  const ending = <A, E, R>(name: string, self: Effect.Effect<A, E, R>) =>
    Effect.timeoutOrElse(Effect.result(self), {
      duration: "1 minute",
      orElse: () => Effect.failCause(Cause.die(new Error(`${name}: not ended within a minute`)))
    })

  it.effect("an attempt ends by attemptTimeout, whatever the deadline, and the nodes are declared dead", () =>
    Effect.gen(function* () {
      const { context, nodes } = yield* cluster({
        attemptTimeout: "100 millis",
        deadline: "1 hour",
        retry: Schedule.recurs(0)
      })
      // An attempt and a ping on each node, then the probe of all nodes.
      const failure = yield* ending("get", GhostDB.get("key")).pipe(Effect.provide(context), inTime)
      assert.deepStrictEqual(
        Result.isFailure(failure) && failure.failure._tag === "NoMoreServers" ? reasonsOf(failure.failure).sort() : [],
        nodes.map(({ address }) => `${address} AttemptTimeout`).sort()
      )
      assert.strictEqual((yield* Effect.provide(topologyNow, context)).dead.length, 3)
    })
  )

  it.effect("each command ends by its deadline: in the middle of a retry", () =>
    Effect.gen(function* () {
      const { context, nodes } = yield* cluster({
        attemptTimeout: "200 millis",
        deadline: "300 millis",
        retry: Schedule.forever
      })
      yield* Effect.forEach(
        commands(nodes[0]),
        ([name, command]) =>
          Effect.map(ending<unknown, unknown, GhostDB>(name, command), (result) => {
            if (name === "ping") assert.deepStrictEqual(result, Result.succeed([]))
            else if (name === "leader") assert.deepStrictEqual(result, Result.succeed(Option.none()))
            else
              assert.match(
                String(Result.isFailure(result) ? result.failure : ""),
                / (Deadline|AttemptTimeout|QueueTimeout|Overloaded) ?/,
                name
              )
          }),
        { concurrency: "unbounded" }
      ).pipe(Effect.provide(context), inTime)
    })
  )

  it.effect("each command ends by its deadline: shorter than an attempt", () =>
    Effect.gen(function* () {
      const { context, nodes } = yield* cluster({ attemptTimeout: "1 hour", deadline: "200 millis" })
      yield* Effect.forEach(commands(nodes[0]), ([name, command]) => ending<unknown, unknown, GhostDB>(name, command), {
        concurrency: "unbounded"
      }).pipe(Effect.provide(context), inTime)
    })
  )

  it.effect("each command ends by its deadline: while the dead nodes are probed, and names the dead", () =>
    Effect.gen(function* () {
      const { context, nodes } = yield* cluster({
        attemptTimeout: "1 hour",
        deadline: "300 millis",
        retry: Schedule.recurs(0)
      })
      yield* Effect.gen(function* () {
        yield* Effect.forEach(nodes, ({ stop }) => stop)
        yield* Effect.repeat(Effect.andThen(failureOf(GhostDB.get("key")), topologyNow), {
          until: ({ dead }) => dead.length === nodes.length
        })
        yield* Effect.forEach(nodes, ({ start }) => start)
        yield* Effect.forEach(
          Arr.range(1, 4),
          () =>
            Effect.forEach(
              commands(nodes[0]).filter(([name]) => name !== "ping" && name !== "leader"),
              ([name, command]) =>
                Effect.map(ending<unknown, unknown, GhostDB>(name, command), (result) => {
                  const message = String(Result.isFailure(result) ? result.failure : "")
                  assert.match(message, / (Refused|Reset|QueueTimeout|Overloaded) ?/, name)
                }),
              { concurrency: "unbounded" }
            ),
          { discard: true }
        )
      }).pipe(Effect.provide(context), inTime)
    })
  )

  it.effect("a node is found dead even if the commands on it reach their deadline first", () =>
    Effect.gen(function* () {
      const { context, nodes } = yield* cluster({
        attemptTimeout: "200 millis",
        deadline: "250 millis",
        retry: Schedule.spaced("1 second")
      })
      yield* Effect.gen(function* () {
        const keys = nodes.map((node) => HostileServer.keysOf(nodes, node, 1)[0])
        const round = Effect.forEach(keys, (key) => failureOf(GhostDB.get(key)), { concurrency: "unbounded" })
        for (const failure of yield* round) assert.match(String(reasonsOf(failure)), /Deadline/)
        yield* topologyWhere(({ dead }) => dead.length === 3)
      }).pipe(Effect.provide(context), inTime)
    })
  )
})
