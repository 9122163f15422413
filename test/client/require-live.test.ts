import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Option, Result } from "effect"
import { GhostDB, type GhostDBOptions, NoMoreServers } from "effect-ghostdb"
import * as HostileServer from "../support/HostileServer.ts"
import { inTime } from "../support/inTime.ts"
import { client, type Node, reasonsOf } from "../support/scene.ts"
import { until } from "../support/until.ts"

describe.concurrent("requireLive", () => {
  const nodes = Effect.all([HostileServer.make(), HostileServer.make()])
  const built = (nodes: ReadonlyArray<Node>, requireLive: boolean, options?: GhostDBOptions) =>
    client(nodes, { attemptTimeout: "300 millis", ...options }).pipe(
      (layer) => (requireLive ? GhostDB.requireLive(layer) : layer),
      Layer.build,
      Effect.scoped,
      Effect.result,
      inTime
    )

  it.effect("fails with a failure for each node when none answers", () =>
    Effect.gen(function* () {
      const [silent, refusing] = yield* nodes
      yield* silent.behave("accepts and never answers", "badly")
      yield* refusing.stop
      const failure = Option.getOrThrow(Result.getFailure(yield* built([silent, refusing], true)))
      assert.instanceOf(failure, NoMoreServers)
      assert.deepStrictEqual(failure instanceof NoMoreServers ? reasonsOf(failure) : [], [
        `${silent.address} AttemptTimeout`,
        `${refusing.address} Refused`
      ])
      yield* until("the connection is closed", () => silent.connections().open === 0)
    })
  )

  it.effect("fails even for a client that fails open", () =>
    Effect.gen(function* () {
      const [refusing] = yield* nodes
      yield* refusing.stop
      const failure = Option.getOrThrow(Result.getFailure(yield* built([refusing], true, { failOpen: true })))
      assert.deepStrictEqual(failure instanceof NoMoreServers ? reasonsOf(failure) : [], [
        `${refusing.address} Refused`
      ])
    })
  )

  it.effect("fails when no member of a raft cluster answers, and waits for no leader", () =>
    Effect.gen(function* () {
      const members = yield* nodes
      yield* Effect.forEach(members, ({ behave }) => behave("accepts and never answers", "badly"))
      const result = yield* built(members, true, { dialect: "raft", deadline: "1 hour" })
      const failure = Option.getOrThrow(Result.getFailure(result))
      assert.deepStrictEqual(
        failure instanceof NoMoreServers ? reasonsOf(failure) : [],
        members.map(({ address }) => `${address} AttemptTimeout`)
      )
    })
  )

  it.effect("succeeds when one node answers", () =>
    Effect.gen(function* () {
      const [sound, refusing] = yield* nodes
      yield* refusing.stop
      assert.isTrue(Result.isSuccess(yield* built([sound, refusing], true)))
    })
  )

  it.effect("is off by default: building connects to no node", () =>
    Effect.gen(function* () {
      const [sound, refusing] = yield* nodes
      yield* refusing.stop
      assert.isTrue(Result.isSuccess(yield* built([sound, refusing], false)))
      assert.isTrue(Result.isSuccess(yield* Effect.result(Effect.scoped(Layer.build(client([sound, refusing]))))))
      assert.strictEqual(sound.connections().accepted, 0)
    })
  )
})
