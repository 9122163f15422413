/** No request ends a node or a gateway, and no reply is a defect in the client. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schedule } from "effect"
import { CacheNode, Client, Gateway, GhostDB, TestCluster } from "effect-ghostdb"
import * as HandoffMessages from "../../src/core/model/HandoffMessages.ts"
import { listen } from "../../src/server/production/Listener.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import { recorder } from "../support/recorder.ts"

const deep = `${"[".repeat(9000)}${"]".repeat(9000)}`

/** JSON that has no text or number in JavaScript, or that no member of a message may be. */
const odd = ['{"toString":null}', '[{"toString":1}]', deep, "1e400", '{"a":[]}']

const peers = [
  { node: "a", isReached: true, age: 5 },
  { node: "b", isReached: false, age: 7 }
]

const messages: ReadonlyArray<HandoffMessages.Message> = [
  { _tag: "Status", away: 1 },
  { _tag: "Collect", owner: "a", isBack: true },
  { _tag: "Invalidate", keys: ["a"] },
  { _tag: "InvalidateMatching", filter: "AAAA" },
  { _tag: "InvalidateAll" },
  { _tag: "Overtake", writes: [["a", 1]] },
  { _tag: "Confirm", owner: "a", id: 1 },
  { _tag: "Settle", peers, away: 3, incarnation: "a" },
  { _tag: "Report", peers },
  { _tag: "TakeFences", keys: ["a"], isExact: true },
  { _tag: "ReleaseFences", unused: [["a", "fence"]] }
]

/** The document with one of its members replaced, in each way. */
const spoiled = (document: object): ReadonlyArray<string> =>
  Object.keys(document).flatMap((name) =>
    odd.map((json) => JSON.stringify({ ...document, [name]: "@" }).replace('"@"', json))
  )

const malformed = [
  ...messages.flatMap((message) => spoiled(HandoffMessages.encode(message))),
  ...["", "[]", "null", "{", '{"Told":"a"}', "[".repeat(1_000_000)]
]

const post = (address: string, command: string, body: string) =>
  Effect.promise(async () => {
    const reply = await fetch(`http://${address}/${command}`, { method: "POST", body })
    return { status: reply.status, body: await reply.text() }
  })

const put = (value: string) => `{"Gobj":{"Key":"k","Value":${value},"TTL":-1}}`

it("each message of the handoff is decoded as it was encoded", () => {
  for (const message of messages) {
    expect(HandoffMessages.decode(JSON.parse(JSON.stringify(HandoffMessages.encode(message))))).toEqual(message)
  }
})

describe("a node", () => {
  it.effect("answers a malformed handoff with a 400 that names the member, and loses nothing", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      yield* node.handle("put", put("1"))
      for (const body of malformed) expect((yield* node.handle("handover", body)).status, body.slice(0, 60)).toBe(400)
      expect((yield* node.handle("handover", '{"Written":[1]}')).body).toContain('\\"Written\\" has the wrong type')
      expect(yield* node.size).toBe(1)
    })
  )

  it.effect("counts a rate limit whatever its entry holds, and refuses a count that it could not write again", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      const takes = [{ algorithm: "window", tokens: 1, interval: 1000, limit: 5, allowOverflow: false }]
      const request = { sender: "s", serial: 1, retriedFor: 1, takes }
      const version = { id: "a", first: "a", number: 2, count: { tokens: 1, at: 0, until: 9000 } }
      const nested = (document: object) => put(JSON.stringify(document).replace('"@"', deep))
      const inCount = { ...version, count: { ...version.count, more: "@" } }
      for (const stored of [inCount, { ...version, receipts: [["@", 1, 9000, ""]] }]) {
        yield* node.handle("put", nested(stored))
        expect((yield* node.handle("count", put(JSON.stringify(request)))).body).toContain('"OK"')
      }
      expect((yield* node.handle("count", nested({ ...request, inherited: inCount }))).status).toBe(400)
    })
  )
})

describe("a gateway", () => {
  it.effect("answers a malformed handoff with a 400", () =>
    Effect.gen(function* () {
      const { address } = yield* Gateway.make()
      for (const body of malformed) expect((yield* post(address, "handover", body)).status, body.slice(0, 60)).toBe(400)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("does not blame its store for a value that is nested too deeply", () =>
    Effect.gen(function* () {
      const { address } = yield* Gateway.make()
      const { body, status } = yield* post(address, "put", put(deep))
      // Later versions of V8 write JSON without recursion.
      expect([status, body]).toEqual([200, expect.stringMatching(/nested too deeply|"STORED"/)])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("serves a deeply nested value that its store holds", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      yield* node.handle("put", put(deep))
      const transport = FakeTransport.layer((_, command, body) => node.handle(command, body))
      const db = yield* Effect.provide(Client.make({ nodes: ["a"] }), transport)
      const { address } = yield* Effect.provideService(Gateway.make(), GhostDB, db)
      expect((yield* post(address, "get", '{"Gobj":{"Key":"k"}}')).body).toContain(deep)
    })
  )
})

describe("a defect in an answer gives a 500, and one line in the log that quotes nothing", () => {
  const fail = (): never => {
    throw new TypeError("cannot read\n    at hunter2")
  }
  for (const [name, answer] of [
    ["of a node", fail],
    ["of a gateway", { later: async () => fail() }]
  ] as const) {
    it.live(name, () => {
      const { layer, lines } = recorder()
      return Effect.gen(function* () {
        const pages = new Map([["/metrics", { isOpen: true, reply: fail }]])
        const { port } = yield* Effect.acquireRelease(
          listen({ host: "127.0.0.1", port: 0, tls: undefined, answer, pages }),
          ({ close }) => close
        )
        const address = `127.0.0.1:${port}`
        for (const command of ["get", "get?odd"]) expect((yield* post(address, command, "{}")).status).toBe(500)
        expect((yield* Effect.promise(() => fetch(`http://${address}/metrics`))).status).toBe(500)
        expect(lines.map(({ annotations }) => annotations.defect)).toEqual([expect.stringMatching(/^TypeError\n +at /)])
        expect(JSON.stringify(lines)).not.toContain("hunter2")
      }).pipe(Effect.provide(layer))
    })
  }
})

describe("a client", () => {
  const status = { IsBehind: true, Awaits: [], Incarnation: "a" }
  const hints = { Term: 1, Id: 1, Known: 0, Written: ["a"], Listed: ["a"], Filter: "", Awaits: [] }

  it.effect("takes a malformed reply to a handoff for a failure of that node", () =>
    Effect.forEach([...spoiled(status), ...spoiled(hints)], (reply) =>
      Effect.gen(function* () {
        const nodes = { a: yield* CacheNode.make(), b: yield* CacheNode.make() }
        yield* Effect.forEach([nodes.a, nodes.b], (node) => node.start())
        const isHints = reply.includes('"Term"')
        const transport = FakeTransport.layer((node, command, body) =>
          command === "handover" && body.includes('"Owner"') === isHints
            ? Effect.succeed({ status: 200, body: reply })
            : nodes[node === "a" ? "a" : "b"].handle(command, body)
        )
        const db = yield* Effect.provide(Client.make({ nodes: ["a", "b"], retry: Schedule.recurs(0) }), transport)
        const result = yield* Effect.match(db.get("k"), { onFailure: ({ _tag }) => _tag, onSuccess: Option.isNone })
        // Without a peer's hints, the owner goes into quarantine and misses.
        expect(result, reply.slice(0, 60)).toBe(isHints ? true : "NoMoreServers")
      })
    )
  )
})
