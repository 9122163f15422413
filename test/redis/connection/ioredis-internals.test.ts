/** The package on an `ioredis` whose private members have other names, and on the installed one. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Stream } from "effect"
import { recorder } from "../../support/recorder.ts"
import { poll } from "../../support/until.ts"
import { type Copy, installed, loadCopy } from "../copies.ts"
import { ownPrefix } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { freePort, sentinelOf, start, urlOf } from "../servers.ts"
import { shared } from "../shared.ts"

const host = "127.0.0.1"
const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

/** Uses one server, a Cluster and a Sentinel, each by URL and by a client, and gives the warnings. */
const useAll = Effect.fnUntraced(function* ({ Client, Cluster, Redis }: Copy) {
  const [[port = 0], [node = 0]] = [yield* shared("server"), yield* shared("cluster")]
  const sentinel = yield* sentinelOf((yield* start(yield* freePort)).port)
  const clients = [
    new Client({ host, port }),
    new Cluster([{ host, port: node }]),
    new Client({ sentinels: [{ host, port: sentinel.port }], name: "main" })
  ]
  yield* Effect.addFinalizer(() => Effect.sync(() => clients.forEach((client) => void client.disconnect())))
  yield* poll(Effect.void, () => clients.every(({ status }) => status === "ready"))
  const { layer, lines } = recorder()
  for (const place of [
    { url: urlOf({ port }) },
    { url: urlOf({ port: node }), cluster: true },
    { url: urlOf(sentinel), sentinel: "main" },
    ...clients.map((client) => ({ client }))
  ]) {
    const options = { ...place, ...patient, prefix: ownPrefix() }
    const db = yield* Effect.provide(Redis.make(options), layer)
    yield* db.put("a", 1)
    expect(yield* db.get("a")).toEqual(Option.some(1))
    expect(yield* db.flush).toBe("FLUSHED")
    const { stream } = yield* Effect.provide(Redis.invalidations(options), layer)
    yield* Stream.runHead(Stream.filter(stream, (told) => told._tag === "All" && told.silent !== true))
  }
  return [...new Set(lines.flatMap(({ text }) => /ioredis has no [\w.]+/.exec(text) ?? text))]
})

describe.skipIf(!isInstalled)("the private members of ioredis", () => {
  it.live("are all there in the installed version", () =>
    Effect.map(useAll(installed), (warnings) => expect(warnings).toEqual([]))
  )

  it.live("may be renamed: all goes on, with a warning for each that is used, and a silent server is noticed", () =>
    Effect.gen(function* () {
      const members =
        /(?<=\.)(stream|slots)\b|\b(commandQueue|offlineQueue|condition|connector|connectToSentinel|sendCommand|startupNodes|isCluster|isPipeline|getSlot)\b/g
      const changed = yield* loadCopy((code) => code.replace(members, "$&Renamed"))
      expect(Object.keys(new changed.Client({ lazyConnect: true }))).toContain("commandQueueRenamed")
      expect(yield* useAll(changed)).toEqual(["ioredis has no condition.select", "ioredis has no startupNodes"])

      const server = yield* start(yield* freePort)
      const { layer, lines } = recorder()
      const db = yield* Effect.provide(changed.Redis.make({ url: urlOf(server), deadline: "200 millis" }), layer)
      yield* poll(Effect.isSuccess(db.put("a", 1)), (isStored) => isStored)
      server.child.kill("SIGSTOP")
      yield* Effect.flip(db.get("a"))
      yield* poll(Effect.void, () =>
        lines.some(({ annotations }) => annotations.detail === "the server does not reply")
      )
    })
  )

  it.live("may read sockets in another way: commands go on, and near caches hold nothing and say why", () =>
    Effect.gen(function* () {
      const { Redis } = yield* loadCopy((code) =>
        code.replace(
          /redis\.stream\.prependListener\("data",/,
          '((f) => redis.stream.on("readable", () => { for (let data; (data = redis.stream.read()); ) f(data) }))('
        )
      )
      const options = { url: urlOf({ port: (yield* shared("server"))[0]! }), prefix: ownPrefix(), ...patient }
      expect(yield* (yield* Redis.make(options)).put("a", 1, 60)).toBe("STORED")
      const { layer, lines } = recorder()
      const { stream } = yield* Effect.provide(Redis.invalidations(options), layer)
      yield* poll(Effect.void, () => lines.length > 0)
      expect(lines).toMatchObject([{ annotations: { detail: expect.stringContaining("this version of ioredis") } }])
      expect(yield* Stream.runHead(stream)).toMatchObject(Option.some({ _tag: "All", silent: true }))
    })
  )
})
