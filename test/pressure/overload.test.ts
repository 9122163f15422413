/** A node that receives more requests than it can answer, for a long time. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Client, GhostDB, SocketTransport } from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import { http, listen } from "../support/RawServer.ts"
import * as TestClock from "../support/TestClock.ts"
import { until } from "../support/until.ts"

const found = http('{"Gobj":{"Key":"","Value":"v","TTL":-1},"Status":200,"Message":"OK","Error":""}')
const pong = http('{"Gobj":{"Key":"","Value":"","TTL":0},"Status":1,"Message":"Pong!","Error":""}')

/** In these milliseconds of the test's clock the node answers twice, and ten commands begin. */
const round = 200

/** Each period is longer than a command's deadline. In the first one the client learns how slow the node is. */
const [stretches, rounds] = [3, 15]

describe("lasting overload", () => {
  it.effect("in each period, most of the node's replies still have a waiting caller, and the node stays live", () =>
    Effect.gen(function* () {
      const waiting: Array<{ readonly key: string | undefined; readonly answer: () => void }> = []
      const server = yield* listen(({ body, command }, socket) => {
        const isPing = command === "ping"
        waiting.push({
          key: isPing ? undefined : JSON.parse(body).Gobj.Key,
          answer: () => void socket.write(isPing ? pong : found)
        })
      })
      const ended = new Set<string>()
      const get = (key: string) =>
        Effect.ensuring(
          Effect.option(GhostDB.get(key)),
          Effect.sync(() => ended.add(key))
        )
      /** Answers the oldest request. Returns whether a command still waited for it. */
      const answer = Effect.gen(function* () {
        yield* until(() => waiting.length > 0)
        const { answer, key } = waiting.shift() ?? assert.fail("no request")
        answer()
        if (key === undefined || ended.has(key)) return false
        yield* until(() => ended.has(key))
        return true
      })
      const program = Effect.gen(function* () {
        for (let stretch = 0; stretch < stretches; stretch++) {
          let wanted = 0
          for (let i = 0; i < rounds; i++) {
            for (let j = 0; j < 10; j++) yield* Effect.forkChild(get(`${stretch}:${i}:${j}`))
            for (const isWanted of [yield* answer, yield* answer]) if (isWanted) wanted++
            yield* TestClock.adjust(round)
          }
          if (stretch > 0) assert.isAtLeast(wanted, 2 * rounds * 0.8)
        }
        assert.deepStrictEqual((yield* topologyNow).dead, [])
      })
      yield* Effect.provide(
        program,
        Client.layer({ nodes: [server.address], deadline: "2 seconds" }).pipe(
          Layer.provide(SocketTransport.layer),
          Layer.orDie
        )
      )
    })
  )
})
