/** What the log and a command say while servers are away, or refuse. */
import { rmSync } from "node:fs"
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Result, Schedule, type Scope } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { recorder } from "../support/recorder.ts"
import { poll } from "../support/until.ts"
import { isInstalled } from "./programs.ts"
import {
  countKeys,
  folder,
  freePort,
  type Group,
  kill,
  listen,
  masters,
  replicaOf,
  type Server,
  start
} from "./servers.ts"

const single = Effect.map(Effect.flatMap(freePort, start), (server) => ({
  servers: [server],
  options: { url: `redis://127.0.0.1:${server.port}` }
}))

const patient = { attemptTimeout: "30 seconds", deadline: "30 seconds" } as const

const keys = ["a", "b", "c", "d"]

/** Takes connections and ends them. Fails after so many. */
const refuse = (port: number, times: number) =>
  Effect.scoped(
    Effect.gen(function* () {
      let left = times
      const done = yield* Latch.make(false)
      const server = Net.createServer((socket) => {
        socket.on("error", () => {}).destroy()
        if (--left === 0) Effect.runSync(done.open)
      })
      yield* Effect.acquireRelease(listen(server, port), () =>
        Effect.callback<void>((end) => void server.close(() => end(Effect.void)))
      )
      yield* done.await
    })
  )

const groups: ReadonlyArray<readonly [name: string, group: Effect.Effect<Group, never, Scope.Scope>]> = [
  ["a server", single],
  ["a Cluster", masters([8191, 16383])]
]

for (const [name, group] of groups) {
  describe.skipIf(!isInstalled)(`the log, on ${name}`, () => {
    it.live("has no line for connections that end while nobody uses them", () =>
      Effect.gen(function* () {
        const { options, servers } = yield* group
        const { layer, lines } = recorder()
        const db = yield* Effect.provide(Redis.make({ ...options, ...patient }), layer)
        for (let i = 0; i < 3; i++) {
          yield* Effect.forEach(keys, (key) => db.put(key, 1))
          for (const { client } of servers) yield* Effect.promise(() => client.call("client", "KILL", "TYPE", "normal"))
        }
        yield* Effect.forEach(keys, (key) => db.put(key, 1))
        expect(lines).toEqual([])
      })
    )

    it.live("has one line for each server that is away, however long", () =>
      Effect.gen(function* () {
        const { options, servers } = yield* group
        const { layer, lines } = recorder()
        const db = yield* Effect.provide(Redis.make({ ...options, attemptTimeout: "100 millis" }), layer)
        yield* Effect.retry(db.put("a", 1), { schedule: Schedule.spaced("10 millis") })
        const size = lines.length
        yield* Effect.forEach(servers, (server) => kill(server), { concurrency: "unbounded" })
        yield* poll(Effect.void, () => lines.length >= size + servers.length)
        yield* refuse(servers[0]!.port, 5)
        const nodes = servers.map(({ port }) => `redis://127.0.0.1:${port}`)
        const away = lines.slice(size)
        expect(away.map(({ annotations, level }) => [level, annotations.node]).toSorted()).toEqual(
          nodes.map((node) => ["WARN", node]).toSorted()
        )
      })
    )
  })
}

it.live.skipIf(!isInstalled)("a Cluster with a dead master serves the keys of the others", () =>
  Effect.gen(function* () {
    const { options, servers } = yield* masters([8191, 16383], "--cluster-require-full-coverage", "no")
    const db = yield* Redis.make({ ...options, attemptTimeout: "200 millis" })
    const stored = Effect.forEach(keys, (key) => Effect.result(db.put(key, 1)))
    yield* Effect.repeat(stored, { until: (results) => results.every(Result.isSuccess) })
    yield* kill(servers[0]!)
    for (let i = 0; i < 5; i++) {
      const results = yield* stored
      expect([results.some(Result.isFailure), results.some(Result.isSuccess)]).toEqual([true, true])
    }
  })
)

const server = Effect.flatMap(freePort, start)

it.live.skipIf(!isInstalled)(
  "the log has one line for a replica, however many writes it refuses, and one when it takes over",
  () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(server, replicaOf)
      const { layer, lines } = recorder()
      const url = `redis://127.0.0.1:${port}`
      const db = yield* Effect.provide(Redis.make({ url, attemptTimeout: "500 millis" }), layer)
      for (let i = 0; i < 3; i++) yield* Effect.flip(db.put("k", 1))
      yield* Effect.promise(() => client.replicaof("NO", "ONE"))
      const isBack = Effect.map(db.put("k", 1), () => lines.length > 1)
      yield* Effect.repeat(
        Effect.orElseSucceed(isBack, () => false),
        {
          until: (isBack) => isBack,
          schedule: Schedule.spaced("10 millis")
        }
      )
      expect(lines.map(({ level }) => level)).toEqual(["WARN", "INFO"])
    })
)

describe.skipIf(!isInstalled)("a server that refuses for a moment", () => {
  const refusals: ReadonlyArray<
    readonly [
      name: string,
      text: RegExp,
      refuse: (server: Server, dir: string) => Promise<unknown>,
      end: (server: Server) => Promise<unknown>
    ]
  > = [
    [
      "a script keeps it busy",
      /BUSY (Redis|Valkey) is busy running a script\)/,
      async ({ client }) => {
        await client.config("SET", "busy-reply-threshold", "1")
        const other = client.duplicate()
        other.on("error", () => {})
        other.eval("while true do end", 0).catch(() => other.disconnect())
        while (
          !(await client.get("ghostdb:k").then(
            () => false,
            (error) => String(error).includes("BUSY")
          ))
        );
      },
      ({ client }) => client.script("KILL")
    ],
    [
      "it has no replica",
      /NOREPLICAS Not enough good replicas to write\)/,
      ({ client }) => client.config("SET", "min-replicas-to-write", "1"),
      ({ client }) => client.config("SET", "min-replicas-to-write", "0")
    ],
    [
      "it cannot write its snapshot",
      /MISCONF (Redis|Valkey) is configured to save RDB snapshots, but it's currently unable to persist to disk\)/,
      async ({ client }, dir) => {
        await client.config("SET", "save", "3600 1")
        rmSync(dir, { recursive: true })
        await client.bgsave()
        while (!(await client.info("persistence")).includes("rdb_last_bgsave_status:err"));
      },
      ({ client }) => client.config("SET", "stop-writes-on-bgsave-error", "no")
    ]
  ]
  for (const [name, text, refuse, end] of refusals) {
    it.live(`gets the command again until attemptTimeout, and then its own words are shown: ${name}`, () =>
      Effect.gen(function* () {
        const dir = yield* folder
        const server = yield* start(yield* freePort, "--dir", dir)
        const url = `redis://127.0.0.1:${server.port}`
        const [db, other] = yield* Effect.all([Redis.make({ url }), Redis.make({ url, ...patient })])
        yield* Effect.all([db.put("k", 1), other.put("k", 1)])
        yield* Effect.promise(() => refuse(server, dir))
        const waiting = yield* Effect.forkChild(other.put("k", 2))
        expect((yield* Effect.flip(db.put("k", 3))).message).toMatch(text)
        yield* Effect.promise(() => end(server))
        expect(yield* Fiber.join(waiting)).toBe("STORED")
      })
    )
  }

  it.live("says that it has too many clients, and serves when one has gone", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      yield* Effect.promise(() => client.config("SET", "maxclients", "1"))
      const url = `redis://127.0.0.1:${port}`
      const db = yield* Redis.make({ url })
      expect((yield* Effect.flip(db.put("k", 1))).message).toContain("(ERR max number of clients reached)")
      yield* Effect.promise(() => client.config("SET", "maxclients", "100"))
      yield* Effect.repeat(Effect.result(db.put("k", 1)), { until: Result.isSuccess })
    })
  )

  it.live("has its error quoted without the key", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, (port) => start(port, "--rename-command", "UNLINK", ""))
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}` })
      const { message } = yield* Effect.flip(db.delete("s3cret"))
      expect(message).toContain("unknown command 'unlink'")
      expect(message).not.toContain("s3cret")
      expect(yield* countKeys({ client })).toBe(0)
    })
  )
})
