/** The command's writes while a running program is cut off from a node, and keeps what it puts on a fallback node. */
import { afterAll, assert, beforeAll, describe } from "@effect/vitest"
import { Effect, Layer, Logger, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { gossipKey } from "../../../src/core/model/FallbackFields.ts"
import * as Ring from "../../../src/core/ring/Ring.ts"
import { clientOf } from "../../support/clients.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { patient } from "../../support/patient.ts"
import { until } from "../../support/until.ts"
import { cluster, live } from "../scene.ts"
import { build, start } from "../support.ts"

const options = { ttl: "1 hour", readTimeout: "1 minute" } as const
const sessions = GhostDB.store("session", Schema.String, { ...options, clearable: true, tags: ["user:ann"] })
const carts = GhostDB.store("cart", Schema.String, options)

/** A program that cannot reach the owner of `key` puts Ann's session and Bob's cart. It gives a read of both. */
const cutOffFrom = Effect.fnUntraced(function* (key: string) {
  const { addresses, file, ghostdb, servers } = yield* cluster()
  const owner = Ring.owner(Ring.make(addresses), key)
  const claimedOn = new Set<string>()
  const transport = FakeTransport.layer((node, command, body) =>
    node === owner
      ? Effect.fail({ reason: "Refused", detail: "" })
      : Effect.promise(async () => {
          const response = await fetch(`http://${node}/${command}`, { method: "POST", body })
          if (command === "put" && body.includes(JSON.stringify(gossipKey))) claimedOn.add(node)
          return { status: response.status, body: await response.text() }
        })
  )
  const inProgram = Effect.provide(
    yield* Layer.build(Layer.provideMerge(clientOf(servers, patient, transport), Logger.layer([])))
  )
  yield* inProgram(Effect.andThen(sessions.put("ann", "valid"), carts.put("bob", "tea")))
  const read = inProgram(Effect.all([sessions.get("ann"), carts.get("bob")].map(Effect.map(Option.getOrNull))))
  yield* read
  yield* until("the program has claimed the node", () => claimedOn.size === 2)
  assert.deepStrictEqual(yield* read, ["valid", "tea"])
  return { file, ghostdb, read }
})

describe("a value that a cut-off program has put", () => {
  for (const [key, ...args] of [
    ["session:ann", "delete", "session:ann"],
    ["session:ann", "put", "session:ann", "1"],
    [ReservedKeys.tag("user:ann"), "expire", "user:ann"],
    [ReservedKeys.prefix("session:"), "clear", "session"]
  ] as const)
    live(`ends with ghostdb ${args[0]}, and its other values stay`, () =>
      Effect.gen(function* () {
        const { ghostdb, read } = yield* cutOffFrom(key)
        yield* ghostdb(args)
        assert.deepStrictEqual(yield* read, [null, "tea"])
      })
    )

  live("stays when the command only reads", () =>
    Effect.gen(function* () {
      const { ghostdb, read } = yield* cutOffFrom("session:ann")
      yield* ghostdb(["get", "session:ann"])
      assert.deepStrictEqual(yield* read, ["valid", "tea"])
    })
  )

  describe("on the page", () => {
    let built: Awaited<ReturnType<typeof build>>
    beforeAll(async () => {
      built = await build()
    })
    afterAll(() => built.remove())

    for (const path of ["delete", "put"])
      live(`ends with a ${path}`, () =>
        Effect.gen(function* () {
          const { file, read } = yield* cutOffFrom("session:ann")
          const ui = yield* start(process.execPath, [built.main, "ui", "--write", "--timeout", "1m", "--nodes", file])
          yield* until("the address is there", () => ui.stdout().endsWith("/\n"))
          const body = JSON.stringify({ key: "session:ann", value: "1", ttl: "" })
          const request = { method: "POST", headers: { "content-type": "application/json" }, body }
          assert.strictEqual((yield* Effect.promise(() => fetch(ui.stdout().trim() + path, request))).status, 200)
          assert.deepStrictEqual(yield* read, [null, "tea"])
        })
      )
  })
})
