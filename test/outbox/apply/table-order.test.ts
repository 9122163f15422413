/** The declared tables of one commit share their round trips to Redis, and are still invalidated in their order (R8). */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, type Scope } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as Client } from "ioredis"
import * as RedisPrograms from "../../redis/programs.ts"
import * as RedisServers from "../../redis/servers.ts"
import * as CountingProxy from "../../support/CountingProxy.ts"
import { patient } from "../../support/patient.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { missedAfter, readersOf } from "../readers.ts"
import { count, inTransaction, isolated, run, serverLayer, startIdle, withSingleWrites } from "../support.ts"

const [a, b, c] = [Outbox.table("a"), Outbox.table("b"), Outbox.table("c")]

const readers = readersOf({ a: a.all, b: b.all, c: c.all })

/** It writes the tables in another order than that of the rules. */
const statement = run(
  "with x as (insert into a default values), y as (insert into b default values) insert into c default values"
)

interface Options {
  readonly rules?: ReadonlyArray<Outbox.Rule>
  /** The rights that the user lacks. */
  readonly lacks?: string
  readonly above?: Layer.Layer<GhostDB, never, GhostDB>
  /** Changes what Redis answers. */
  readonly rewrite?: (replies: string) => string
}

/** Starts a layer on Redis. It gives the round trips of a write, and the tags that Redis has written for it. */
const start = ({ above, lacks, rewrite, rules = [a, b, c] }: Options = {}) =>
  Effect.gen(function* () {
    const { port } = yield* Effect.flatMap(RedisServers.freePort, (port) => RedisServers.start(port))
    const closing = (client: Client) => Effect.sync(() => client.disconnect())
    const admin = yield* Effect.acquireRelease(
      Effect.sync(() => new Client(port, "127.0.0.1")),
      closing
    )
    const monitor = yield* Effect.acquireRelease(
      Effect.promise(() => admin.ping().then(() => admin.monitor())),
      closing
    )
    if (lacks !== undefined) yield* Effect.promise(() => admin.acl("SETUSER", "default", lacks))
    const commands: Array<string> = []
    monitor.on("monitor", (_, words: Array<string>) => commands.push(words.slice(0, 2).join(" ")))
    const written = Effect.gen(function* () {
      yield* Effect.promise(() => admin.echo("end"))
      yield* until(Effect.sync(() => commands.includes("echo end")))
      return commands
        .splice(0)
        .filter((command) => !command.includes("receipts:"))
        .flatMap((command) => /^set .*:(\w)$/i.exec(command)?.[1] ?? [])
        .join("")
    })
    const proxy = yield* CountingProxy.before({ port, url: `redis://127.0.0.1:${port}` }, rewrite)
    const client = Redis.layer({ url: proxy.server.url, ...patient })
    const cache = yield* Layer.build(above ? Layer.provide(above, client) : client)
    yield* run(...["a", "b", "c"].map((name) => `create table ${name} ()`))
    yield* Effect.provide(startIdle(rules), cache)
    return <E, R>(write: Effect.Effect<unknown, E, R | Scope.Scope>) =>
      Effect.gen(function* () {
        let result = { trips: 0, order: "" }
        const measured = Effect.gen(function* () {
          yield* Effect.andThen(GhostDB.awaitIdle, written)
          result = { trips: yield* proxy.tripsOf(write), order: yield* written }
        })
        assert.strictEqual(yield* missedAfter(readers, measured), "a b c")
        return result
      }).pipe(Effect.provide(cache))
  })

const wrapper = Layer.effect(
  GhostDB,
  Effect.map(GhostDB, (client) => ({ ...client, get: (key: string) => client.get(key) }))
)

const rule = Outbox.rule({ name: "between", table: "a", tags: () => ["rule:r"] })

const cases: Readonly<Record<string, readonly [Options, trips: number, order: string]>> = {
  "on one server": [{}, 1, "abc"],
  "for a user without scripts": [{ lacks: "-evalsha" }, 2, "abc"],
  "in another order": [{ rules: [b, c, a] }, 1, "bca"],
  "behind a near cache": [{ above: NearCache.layer({ capacity: 10, ttl: "1 minute", consistent: false }) }, 1, "abc"],
  "with a rule between them": [{ rules: [a, b, rule, c] }, 3, "abrc"],
  "behind a wrapper, which may choose a server for each key": [{ above: wrapper }, 6, "abc"],
  "on a server that does not say what it is": [{ lacks: "-info" }, 3, "abc"],
  "behind a proxy that may have shards": [
    { rewrite: (text) => text.replace("configured_hz", "something_new") },
    3,
    "abc"
  ]
}

describe.skipIf(!Postgres.isInstalled || !RedisPrograms.isInstalled)("with PostgreSQL and Redis", () =>
  layer(serverLayer, { excludeTestServices: true })("three declared tables of one commit", (it) => {
    for (const [title, [options, trips, order]] of Object.entries(cases)) {
      it.effect(`take ${trips} round trip${trips === 1 ? "" : "s"} ${title}`, () =>
        Effect.gen(function* () {
          const measure = yield* start(options)
          assert.deepStrictEqual(yield* measure(statement), { trips, order })
          assert.deepStrictEqual(yield* measure(inTransaction(statement)), { trips, order })
        }).pipe(withSingleWrites, isolated())
      )
    }

    it.effect("are invalidated again, one by one, if the first one's write is repeated after the others", () =>
      Effect.gen(function* () {
        const version = /^\$\d+\r\n\{"at":.*/
        let refuses = false
        const rewrite = (replies: string) => {
          if (!refuses || !version.test(replies)) return replies
          refuses = false
          return replies.replace(version, "-LOADING Redis is loading the dataset in memory")
        }
        const measure = yield* start({ rewrite })
        const { order } = yield* measure(
          Effect.andThen(
            Effect.sync(() => (refuses = true)),
            statement
          )
        )
        // Redis recognizes the repeat, but the client cannot know that the first attempt had arrived.
        assert.deepStrictEqual([order, yield* count()], ["abcabc", 0])
      }).pipe(withSingleWrites, isolated())
    )
  })
)
