/** A node learns from its sockets whether the client that has put a value in an owner's place still runs. */
import { Agent, request } from "node:http"
import { text } from "node:stream/consumers"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { NodeServer } from "effect-ghostdb"
import { poll } from "../../support/until.ts"

/** A client that has never heard from the owner. Without an agent, it closes its connection after one request. */
const send = (port: number, command: string, Gobj: object, isDown: boolean, agent: Agent | false, headers = {}) =>
  Effect.promise(
    () =>
      new Promise<string>((resolve, reject) => {
        const options = { host: "127.0.0.1", port, method: "POST", path: `/${command}`, agent, headers }
        request(options, (reply) => resolve(text(reply)))
          .on("error", reject)
          .end(JSON.stringify({ Gobj, Fence: "", Absent: "owner:7991 0", Seen: `1e15 0 ${Number(isDown)}` }))
      })
  )

for (const [parser, headers] of Object.entries({ "its own": {}, "node:http's": { "Transfer-Encoding": "chunked" } })) {
  it.effect(`a new client finds the value until the writer's connection closes, with ${parser} parser`, () =>
    Effect.gen(function* () {
      const { port } = yield* NodeServer.make({ host: "127.0.0.1", port: 0 })
      const agent = new Agent({ keepAlive: true })
      yield* send(port, "put", { Key: "cart", Value: "milk", TTL: -1 }, false, agent, headers)
      const read = send(port, "get", { Key: "cart" }, true, false)
      expect(yield* read).toContain("milk")
      agent.destroy()
      expect(yield* poll(read, (reply) => !reply.includes("milk"))).toContain("CACHE_MISS")
    }).pipe(Effect.scoped)
  )
}
