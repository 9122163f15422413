import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { vi } from "vitest"
import { RecentWrites } from "../../../src/server/node/RecentWrites.ts"
import { listen } from "../../../src/server/production/Listener.ts"
import { bearer } from "../../../src/server/production/TokenAuth.ts"

const ask = (writes: RecentWrites, After?: unknown) => JSON.parse(writes.handle(JSON.stringify({ After }), 0, []).body)

describe("the recent writes of a node", () => {
  it("are listed once each, in short replies, and a reader who has fallen behind is told that all keys changed", () => {
    const writes = new RecentWrites()
    const first = ask(writes).Next
    let after = first
    for (let round = 0; round < 10; round++) {
      const keys = Array.from({ length: 2000 }, (_, i) => `${round}\n"${i}",${"é".repeat(i % 100)}`)
      for (const key of keys) writes.written(key, 0)
      const told: Array<string> = []
      for (let hasMore = true; hasMore;) {
        const { Keys, More, Next } = ask(writes, after)
        expect(Keys.length).toBeLessThan(500)
        told.push(...Keys)
        after = Next
        hasMore = More
      }
      expect(told).toEqual(keys)
    }
    expect(ask(writes, first)).toMatchObject({ Keys: null, Next: after })
  })

  it("are reported as a change of all keys to a reader with an invalid cursor", () => {
    const writes = new RecentWrites()
    const [id] = ask(writes).Next.split(" ")
    writes.written("key", 0)
    const places = [...[-1, 2, 0.5, 8, 1e99, "x"].map((at) => `${id} ${at}`), id, ask(new RecentWrites()).Next, 0, [{}]]
    for (const place of places) expect(ask(writes, place).Keys).toBeNull()
  })

  it.each([
    ["a key that is too long for a reply", "k".repeat(20_000), 0],
    ["a long time in which nobody asked", "key", 60_000]
  ])("are all keys after %s", (_, key, now) => {
    const writes = new RecentWrites()
    const { Next } = ask(writes)
    writes.written(key, now)
    expect(ask(writes, Next).Keys).toBeNull()
  })

  it.each<[string, (writes: RecentWrites) => void, Array<string>, object]>([
    ["a write", (writes) => writes.written("key", 0), [], { Keys: ["key"] }],
    ["a flush", (writes) => writes.allWritten(), [], { Keys: null }],
    ["the end of the list", (writes) => writes.written("key", 60_000), [], { Keys: null }],
    ["a debt to another node", () => {}, ["other"], { Owed: ["other"] }]
  ])("give each confirmation the same reply until %s", (_, change, owed, news) => {
    const writes = new RecentWrites()
    const body = JSON.stringify({ Writes: null, After: ask(writes).Next })
    expect(writes.handle(body, 0, [])).toBe(writes.handle(body, 0, []))
    expect(ask(writes, "another position").Keys).toBeNull()
    change(writes)
    expect(JSON.parse(writes.handle(body, 0, owed).body)).toMatchObject(news)
    expect(JSON.parse(writes.handle(body, 0, []).body).Owed).toEqual([])
  })

  it.live("need the token, and are awaited until there is one, for a short time, or until the node ends", () =>
    Effect.gen(function* () {
      const writes = new RecentWrites()
      const server = yield* Effect.acquireRelease(
        listen({
          host: "127.0.0.1",
          port: 0,
          tls: undefined,
          access: bearer(["s3cret"]),
          answer: (_, body) => writes.handle(body, 0, []),
          writes
        }),
        ({ close }) => close
      )
      const post = (token: string, whileHeld: () => void = () => {}) =>
        Effect.promise(async () => {
          vi.spyOn(writes, "hold").mockImplementation((...args) => {
            queueMicrotask(whileHeld)
            return RecentWrites.prototype.hold.apply(writes, args)
          })
          const body = JSON.stringify({ After: ask(writes).Next })
          const headers = { Authorization: `Bearer ${token}` }
          const reply = await fetch(`http://127.0.0.1:${server.port}/writes`, { method: "POST", body, headers })
          return [reply.status, JSON.parse(await reply.text()).Keys, reply.headers.get("connection")]
        })
      expect(yield* post("wrong")).toEqual([401, undefined, "keep-alive"])
      expect(yield* post("s3cret", () => writes.written("a", 0))).toEqual([200, ["a"], "keep-alive"])
      expect(yield* post("s3cret")).toEqual([200, [], "keep-alive"])
      const ends: Array<Fiber.Fiber<void>> = []
      const end = () => void ends.push(Effect.runFork(server.drain))
      expect(yield* post("s3cret", end)).toEqual([200, [], "close"])
      yield* Effect.forEach(ends, Fiber.join)
    })
  )
})
