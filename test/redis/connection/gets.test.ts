/** The gets of one turn share an `MGET`, and each has its own answer. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Redacted, Result, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { refusalOf } from "../../../src/redis/connection/Faults.ts"
import { listening } from "../../support/listening.ts"
import { reader } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { freePort, masters, type Server, start } from "../servers.ts"

const server = (...options: ReadonlyArray<string>) => Effect.flatMap(freePort, (port) => start(port, ...options))

const patient = ({ port }: Pick<Server, "port">) =>
  ({ url: `redis://127.0.0.1:${port}`, attemptTimeout: "30 seconds", deadline: "1 minute" }) as const

const encode = (reply: unknown): string => {
  if (reply instanceof Error) return `-${reply.message}\r\n`
  if (Array.isArray(reply)) return `*${reply.length}\r\n${reply.map(encode).join("")}`
  if (typeof reply === "number") return `:${reply}\r\n`
  return reply === null ? "$-1\r\n" : `$${Buffer.byteLength(String(reply))}\r\n${reply}\r\n`
}

/** A proxy that sends a `GET` for each key of an `MGET`, as Envoy does. `refuse` gives its own error for a key. */
const splitting = Effect.fnUntraced(function* (
  { client }: Server,
  refuse = (_: string): string | undefined => undefined
) {
  const call = (name: string, ...args: ReadonlyArray<string>) => client.call(name, ...args).catch((error) => error)
  const get = (key: string) => {
    const refusal = refuse(key)
    return refusal === undefined ? call("get", key) : new Error(refusal)
  }
  const sockets = new Set<Net.Socket>()
  const proxy = Net.createServer((socket) => {
    sockets.add(socket.on("error", () => {}))
    let replies = Promise.resolve()
    const onCommand = ([name = "", ...args]: ReadonlyArray<string>) => {
      const reply = name === "mget" ? Promise.all(args.map(get)) : call(name, ...args)
      replies = replies.then(async () => void socket.write(encode(await reply)))
    }
    socket.on("data", reader(onCommand))
  })
  const port = yield* listening(proxy, "127.0.0.1", () => {
    for (const socket of sockets) socket.destroy()
  })
  return { port }
})

/** Gets keys at once. Gives each one's value, `null` for a miss, or its error's message. */
const together = (db: GhostDBService, ...keys: ReadonlyArray<string>) =>
  Effect.map(Effect.provideService(GhostDB.getMany(keys), GhostDB, db), (results) =>
    Array.from(results.values(), Result.match({ onFailure: ({ message }) => message, onSuccess: Option.getOrNull }))
  )

describe.skipIf(!isInstalled)("behind a proxy that splits MGET", () => {
  it.live("a key that is being loaded is a miss", () =>
    Effect.gen(function* () {
      const options = patient(yield* splitting(yield* server()))
      const [loading, other] = [yield* Redis.make(options), yield* Redis.make(options)]
      yield* other.put("b", 1)
      const seen = Effect.map(together(other, "a", "b"), (values) => JSON.stringify(values))
      const load = GhostDB.forSchema(Schema.String, { prefix: "", ttl: 60 }).getOrElse("a", seen)
      expect(yield* Effect.provideService(load, GhostDB, loading)).toBe("[null,1]")
    })
  )

  it.live("an error fails its own key, without showing it, and one that may pass is tried again", () =>
    Effect.gen(function* () {
      const passing = ["upstream failure", "no upstream host"]
      const refuse = (key: string) =>
        key.endsWith("secret") ? `ERR no shard for ${key}` : key.endsWith("later") ? passing.pop() : undefined
      const db = yield* Redis.make(patient(yield* splitting(yield* server(), refuse)))
      yield* Effect.all([db.put("fine", 1), db.put("later", 2)])
      const [fine, refused, later] = yield* together(db, "fine", "secret", "later")
      expect([fine, later]).toEqual([1, 2])
      expect(refused).toContain("ERR")
      expect(refused).not.toContain("secret")
    })
  )
})

describe.skipIf(!isInstalled)("a server that refuses a whole MGET", () => {
  it.live("for one key outside the user's rights still serves the others", () =>
    Effect.gen(function* () {
      const one = yield* server("--user", "app", "on", ">secret", "~ghostdb:own*", "+@all")
      const db = yield* Redis.make({ ...patient(one), username: "app", password: Redacted.make("secret") })
      yield* db.put("own", 1)
      expect(yield* together(db, "own", "foreign", "own too")).toEqual([1, expect.stringContaining("NOPERM"), null])
    })
  )

  it.live("because it is the only shard of a Cluster serves each key, and names the option that is missing", () =>
    Effect.gen(function* () {
      const { servers } = yield* masters([16383])
      const db = yield* Redis.make(patient(servers[0]!))
      yield* Effect.all([db.put("a", 1), db.put("b", 2)])
      expect(yield* together(db, "a", "b")).toEqual([1, 2])
      const refusal = yield* Effect.promise(() => servers[0]!.client.unlink("a", "b").catch((error) => error))
      expect(refusalOf(refusal)).toContain("the options lack cluster: true")
    })
  )
})

it.live.skipIf(!isInstalled)("whatever is no JSON text is a miss, which one load replaces", () =>
  Effect.gen(function* () {
    const one = yield* server()
    const { client } = one
    const db = yield* Redis.make(patient(one))
    const texts = ["Ann", "", " ", '{"cut', Buffer.from([0xff, 0, 0xfe])]
    const spoilers = [
      ...texts.map((text) => () => client.set("ghostdb:k", text)),
      () => client.hset("ghostdb:k", "a", 1)
    ]
    for (const spoil of spoilers) {
      yield* Effect.promise<unknown>(() => client.del("ghostdb:k").then<unknown>(spoil))
      let loads = 0
      const read = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60 }).getOrElse(
        "k",
        Effect.sync(() => ++loads)
      )
      expect(yield* Effect.provideService(Effect.all([read, read]), GhostDB, db)).toEqual([1, 1])
    }
  })
)

describe.skipIf(!isInstalled)("the versions of tags", () => {
  it.live("are read once for the callers of one turn, and again for a later caller", () =>
    Effect.gen(function* () {
      const asked: Array<string> = []
      const proxy = yield* splitting(yield* server(), (key: string) => void asked.push(key))
      const rows = GhostDB.store("row", Schema.String, { ttl: "1 hour", tags: ["rows"], readTimeout: "1 minute" })
      const ids = ["a", "b", "c"]
      const versionsReadBy = <A, E>(reads: Effect.Effect<A, E, GhostDB>) =>
        Effect.map(Effect.andThen(GhostDB.awaitIdle, reads), () => asked.splice(0).filter((key) => /tag:/.test(key)))
      const counts = Effect.all([
        versionsReadBy(Effect.forEach(ids, (id) => rows.put(id, id))),
        versionsReadBy(Effect.forEach(ids, (id) => rows.get(id), { concurrency: "unbounded" })),
        versionsReadBy(Effect.forEach(ids, (id) => rows.get(id)))
      ])
      const [, atOnce, inTurn] = yield* Effect.provide(counts, Redis.layer(patient(proxy)))
      expect([atOnce.length, inTurn.length]).toEqual([1, 3])
    })
  )
})
