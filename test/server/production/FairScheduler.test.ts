import { connect } from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { ok } from "../../../src/server/node/ServerDialect.ts"
import { FairScheduler } from "../../../src/server/production/FairScheduler.ts"
import { listen } from "../../../src/server/production/Listener.ts"
import { PartialRequests } from "../../../src/server/production/PartialRequests.ts"

const long = 130 * 1024

const request = (path: string, bytes: number) =>
  `POST /${path} HTTP/1.1\r\nHost: x\r\nContent-Length: ${bytes}\r\n\r\n${"x".repeat(bytes)}`

/** Sends requests, closes its side, and returns the bodies of the replies. */
const exchange = async (port: number, requests: string) => {
  const replies = await connect(port, "127.0.0.1").end(requests).toArray()
  return String(Buffer.concat(replies)).match(/<\d+>/g)
}

describe("long requests", () => {
  for (const [reader, path] of [
    ["the node", "put"],
    ["node:http", "put?unusual"]
  ] as const) {
    it.live(`that ${reader} reads are answered one in a turn, and before what follows on their connection`, () =>
      Effect.gen(function* () {
        let turn = 0
        const count = () => {
          turn++
          counter = setImmediate(count)
        }
        let counter = setImmediate(count)
        yield* Effect.addFinalizer(() => Effect.sync(() => clearImmediate(counter)))
        const turns: Array<number> = []
        const answer = (_: string, { length }: { readonly length: number }) => {
          if (length === long) turns.push(turn)
          return ok(`<${length}>`)
        }
        const { port } = yield* Effect.acquireRelease(
          listen({ host: "127.0.0.1", port: 0, tls: undefined, answer }),
          ({ close }) => close
        )
        const requests = [long, 1, long, long, 2].map((bytes) => request(path, bytes)).join("")
        const replies = yield* Effect.promise(() => Promise.all([1, 2, 3, 4].map(() => exchange(port, requests))))
        expect(replies).toEqual(Array(4).fill([`<${long}>`, "<1>", `<${long}>`, `<${long}>`, "<2>"]))
        expect(new Set(turns).size).toBe(12)
      })
    )
  }

  it("do not wait while the memory for requests is short", () => {
    const unfinished = new PartialRequests(4 * long)
    const scheduler = new FairScheduler(unfinished)
    unfinished.bytes = 2 * long
    expect([scheduler.shouldWait(1000), scheduler.shouldWait(long)]).toEqual([false, true])
    unfinished.bytes = 3 * long
    expect(scheduler.shouldWait(long)).toBe(false)
  })
})
