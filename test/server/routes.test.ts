import { describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { Gateway, GhostDBTest, NodeServer } from "effect-ghostdb"
import { expectAnswers, gateway, nodes } from "./routes.ts"

describe("the routes that clients rely on", () => {
  it.live.each(["v1", "v2", "raft"] as const)("are answered by a %s node", (dialect) =>
    Effect.gen(function* () {
      const { address } = yield* NodeServer.make({ dialect, port: 0 })
      yield* expectAnswers(`http://${address}/`, nodes[dialect])
    })
  )

  it.live("are answered by a gateway", () =>
    Effect.gen(function* () {
      const token = "s3cret"
      const { address } = yield* Gateway.make({ token })
      yield* expectAnswers(`http://${address}/`, gateway.open)
      yield* expectAnswers(`http://${address}/`, gateway.token, token)
    }).pipe(Effect.provide(GhostDBTest))
  )
})
