import { describe, expect, it } from "@effect/vitest"
import { Effect, Queue, Stream } from "effect"
import { CacheNode, Client, GhostDB, type GhostDBService, NodeServer, TestCluster, Transport } from "effect-ghostdb"
import { stringOf } from "../../../src/core/model/JsonCodec.ts"
import { textOf } from "../../../src/core/model/Wire.ts"
import { clientOf } from "../../support/clients.ts"
import { host } from "../../support/host.ts"
import { patient } from "../../support/patient.ts"
import { recorder } from "../../support/recorder.ts"
import { standalone } from "../../support/standalone.ts"
import * as TestClock from "../../support/TestClock.ts"

const keys = Array.from({ length: 30 }, (_, id) => `user:${id}`)

const recorded = () => {
  const { layer, lines } = recorder()
  return { layer, told: () => lines.map(({ text }) => text).filter((text) => text.includes("another ring")) }
}

/** Each client sends a command in each of so many minutes. */
const busy = (minutes: number, ...clients: ReadonlyArray<GhostDBService>) =>
  Effect.gen(function* () {
    for (let minute = 0; minute < minutes; minute++) {
      yield* TestClock.adjust("1 minute")
      for (const db of clients) yield* db.get("key")
    }
    yield* TestClock.adjust("1 second")
  })

const three = ["a", "b", "c"]
const four = [...three, "d"]

/** Nodes in memory, which clients may list and spell as they like. */
const scene = Effect.fnUntraced(function* (options?: CacheNode.CacheNodeOptions) {
  const servers = yield* Effect.forEach(four, () => CacheNode.make(options))
  const sent: Array<string> = []
  const connections: Transport.Connections = {
    post: (node, command, body) =>
      Effect.suspend(() => {
        sent.push(command)
        return servers[four.indexOf(node.charAt(0))]!.handle(command, stringOf(textOf(body) ?? ""))
      }),
    interrupt: () => Effect.void,
    release: () => Effect.void
  }
  const join = Effect.fnUntraced(function* (nodes: ReadonlyArray<string>, replicas = 40) {
    const { layer, told } = recorded()
    const lists = yield* Queue.unbounded<ReadonlyArray<string>>()
    const db = yield* Client.make({ nodes, replicas, changes: Stream.fromQueue(lists) }).pipe(
      Effect.tap((db) => db.ping),
      Effect.provideService(Transport.Transport, { connect: () => Effect.succeed(connections) }),
      Effect.provide(layer)
    )
    return { db, told, list: (nodes: ReadonlyArray<string>) => Effect.andThen(Queue.offer(lists, nodes), busy(0)) }
  })
  return { join, sent }
})

describe("a script that leaves out replicas and makes one delete", () => {
  const starts = {
    development: Effect.map(NodeServer.make({ host, port: 0 }), ({ address }) => address),
    "development in v1": Effect.map(NodeServer.make({ host, port: 0, dialect: "v1" }), ({ address }) => address),
    production: Effect.map(standalone(), ({ address }) => address)
  }
  for (const [kind, start] of Object.entries(starts)) {
    it.live(`is warned by nodes for ${kind}`, () =>
      Effect.gen(function* () {
        const servers = (yield* Effect.all([start, start, start])).map((address) => ({ address }))
        const { layer, told } = recorded()
        yield* Effect.provide(GhostDB.ping, clientOf(servers, { ...patient, replicas: 40 }))
        yield* Effect.provide(Effect.provide(GhostDB.delete("user:1"), clientOf(servers, patient)), layer)
        expect(told()).toEqual([expect.stringContaining("replicas is 1 here, and 40 there")])
        const reply = yield* Effect.promise(() =>
          fetch(`http://${servers[0]?.address}/ring`, {
            method: "POST",
            headers: { "content-type": "application/json" },
            body: '{"Ring":""}'
          })
        )
        expect(yield* Effect.promise(() => reply.text())).toMatch(/^\{"Ring":"40 3 /)
      })
    )
  }

  it.effect("is warned in a TestCluster, once for all its clients", () =>
    Effect.gen(function* () {
      const { layer, told } = recorded()
      const cluster = yield* TestCluster
      for (const key of keys) yield* GhostDB.put(key, "old")
      for (const key of keys)
        yield* Effect.provide(
          Effect.flatMap(cluster.client({ replicas: 1 }), (db) => db.delete(key)),
          layer
        )
      expect(told()).toHaveLength(1)
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 3, client: { replicas: 40 } })))
  )
})

describe("a client is warned", () => {
  it.effect("if it lacks a node or spells one differently, and those that agree are not", () =>
    Effect.gen(function* () {
      const { join } = yield* scene()
      const service = yield* join(three)
      expect((yield* join(["a"])).told()).toEqual([expect.stringContaining("nodes is 1 here, and 3 there")])
      expect((yield* join(["a", "b", "c:7991"])).told()).toEqual([expect.stringContaining("spelling")])
      const reordered = yield* join(["c", "a", "b"])
      yield* busy(10, service.db, reordered.db)
      expect([...service.told(), ...reordered.told()]).toEqual([])
    })
  )

  it.effect("beside a service that started days ago, and has been idle for hours", () =>
    Effect.gen(function* () {
      const { join } = yield* scene()
      const service = yield* join(three)
      for (const replicas of [1, 2, 3]) {
        yield* busy(1, service.db)
        yield* TestClock.adjust("20 hours")
        expect((yield* join(three, replicas)).told()).toHaveLength(1)
      }
    })
  )

  it.effect("if it does not follow a change that the others have made", () =>
    Effect.gen(function* () {
      const { join } = yield* scene()
      const [follower, stuck] = [yield* join(three), yield* join(three)]
      yield* follower.list(four)
      yield* busy(20, stuck.db, follower.db)
      expect([follower.told().length, stuck.told().length]).toEqual([0, 1])
    })
  )
})

describe("no client is warned", () => {
  it.effect("while a new list reaches one after the other", () =>
    Effect.gen(function* () {
      const { join } = yield* scene()
      const [early, late] = [yield* join(three), yield* join(three)]
      yield* early.list(four)
      const started = yield* join(four)
      yield* busy(2, early.db, late.db)
      yield* late.list(four)
      yield* busy(10, early.db, late.db)
      expect([early, late, started].flatMap(({ told }) => told())).toEqual([])
    })
  )

  it.effect("about a ring whose clients have ended", () =>
    Effect.gen(function* () {
      const { join } = yield* scene()
      yield* Effect.scoped(join(three, 1))
      yield* busy(6, (yield* join(three)).db)
      expect((yield* join(three, 2)).told()).toEqual([expect.stringContaining("40 there")])
      yield* TestClock.adjust("25 hours")
      expect((yield* join(three, 3)).told()).toEqual([])
    })
  )

  it.effect("by a single node", () =>
    Effect.gen(function* () {
      const { join } = yield* scene()
      yield* join(["a"])
      expect((yield* join(["a:7991"], 1)).told()).toEqual([])
    })
  )

  for (const options of [{ dialect: "raft" }, { emulateQuirks: true }] as const) {
    it.effect(`by servers with ${JSON.stringify(options)}, which get no request about rings`, () =>
      Effect.gen(function* () {
        const { join, sent } = yield* scene(options)
        yield* join(three)
        const other = yield* join(three, 1)
        yield* other.list(four)
        expect(other.told()).toEqual([])
        expect(sent).not.toContain("ring")
      })
    )
  }
})

describe("reminders of the ring", () => {
  it.effect("are one request a minute for each node, and none while the client is idle", () =>
    Effect.gen(function* () {
      const { join, sent } = yield* scene()
      const { db } = yield* join(three)
      yield* TestClock.adjust("1 hour")
      yield* busy(2, db, db, db)
      expect(sent.filter((command) => command === "ring")).toHaveLength(6)
    })
  )

  it.effect("use up no fault that a test has injected", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* GhostDB.ping
      for (const node of cluster.nodes) yield* cluster.inject(node, { reply: "", status: 403 }, { times: 1 })
      yield* Effect.ignore(GhostDB.get("key"))
      yield* busy(1, yield* GhostDB)
      expect(yield* GhostDB.ping).toHaveLength(1)
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
  )

  it.effect("are refused if they are malformed", () =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make()
      for (const body of ["", "[]", "{}", '{"Ring":1}', '{"Ring":"\\""}', `{"Ring":"1 2 ${"a".repeat(99)}"}`]) {
        expect((yield* node.handle("ring", body)).status).toBe(400)
      }
      expect((yield* node.handle("ring", '{"Ring":""}')).body).toBe('{"Ring":""}\n')
    })
  )
})
