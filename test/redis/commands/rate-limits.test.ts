/** The script that counts rate limits, and servers that do not run it. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Logger, Redacted } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import * as FastCheck from "fast-check"
import type { Algorithm } from "../../../src/core/model/RateCount.ts"
import { type CountRequest, fewReceipts } from "../../../src/core/model/RateLimitProtocol.ts"
import { script } from "../../../src/redis/commands/RateLimitScript.ts"
import { count } from "../../../src/server/node/RateLimitCommand.ts"
import * as Clocks from "../../support/Clocks.ts"
import { type Call, limiterOn, passed } from "../../support/limits.ts"
import { isInstalled } from "../programs.ts"
import { freePort, masters, type Server, start } from "../servers.ts"

const call: Call = { key: "a", limit: 10, window: "10 hours" }
const server = (...options: ReadonlyArray<string>) =>
  Effect.map(
    Effect.flatMap(freePort, (port) => start(port, ...options)),
    ({ client, port }) => ({ client, url: `redis://127.0.0.1:${port}` })
  )

const { array, boolean, constantFrom, integer, nat, option, record } = FastCheck

const take = record({
  tokens: constantFrom(1, 1, 2, 0.1, 0, -1, 7),
  interval: constantFrom(1000 / 3, 1000 / 3, 250, 0),
  limit: constantFrom(5, 5, 2.5, undefined),
  allowOverflow: boolean()
})

const steps = record({
  algorithm: constantFrom<Algorithm>("growingWindow", "window", "bucket", "restingBucket"),
  takes: array(take, { maxLength: 3 }),
  sender: constantFrom(..."aaabbbcdefgh"),
  isRepeated: constantFrom(false, false, false, true),
  pause: constantFrom(0, 0, 1, 130, 900, 4000, -3000),
  /** A client has counted by itself meanwhile, and the request may inherit a version near that one. */
  foreign: option(nat(5), { freq: 2, nil: undefined }),
  inherited: option(integer({ min: -1, max: 1 }), { freq: 2, nil: undefined })
})

const entry = "ghostdb:\u0001RateLimiter::window:a:head1"

/** Has each of 50 senders take a token of a key, with the same requests each time. Returns the replies. */
const fromMany = (client: Pick<Server["client"], "eval">, key: string) =>
  Effect.forEach(
    Array.from({ length: 50 }, (_, at) => `s${at}`),
    (sender) => {
      const takes = [{ algorithm: "growingWindow", tokens: 1, interval: 36_000, limit: 1000, allowOverflow: false }]
      const request = JSON.stringify({ sender, serial: 1, retriedFor: 3_600_000, takes })
      return Effect.promise(() => client.eval(script, 1, key, request))
    }
  )

describe.skipIf(!isInstalled)("rate limits on Redis", () => {
  it.live("the script replies and stores what a node does, to the last digit", () =>
    Effect.gen(function* () {
      const { client } = yield* server()
      const atGivenTime = script
        .replace("redis.pcall('TIME')", "{ math.floor(ARGV[2] / 1000), ARGV[2] % 1000 * 1000 }")
        .replace("'PX', millis", "'PX', 3600000")
      const onNode = new Map<string, string>()
      let [now, serial] = [1_800_000_000_000, 0]
      const sampled = yield* Effect.promise(() => FastCheck.sample(steps, { seed: 1, numRuns: 1200 }))
      for (const [at, step] of sampled.entries()) {
        const { algorithm, foreign, inherited, sender } = step
        now += step.pause
        const version = (number: number, tokens: number) => ({
          id: "x",
          first: "x",
          number,
          count: { tokens, at: now - 100.5, until: now + 700.25 }
        })
        if (foreign !== undefined && at % 16 === 0) {
          onNode.set(algorithm, JSON.stringify(version(7, foreign)))
          yield* Effect.promise(() => client.set(algorithm, onNode.get(algorithm)!))
        }
        const request: CountRequest = {
          sender,
          serial: step.isRepeated ? serial - 20 : ++serial,
          retriedFor: 5000,
          takes: step.takes.map((take) => ({ ...take, algorithm })),
          inherited: inherited === undefined ? undefined : version(7 + inherited, 1)
        }
        const { reply, writes = [] } = count("v2", request, algorithm, (key) => onNode.get(key), now, fewReceipts)
        for (const write of writes) if (write._tag === "Put") onNode.set(write.key, String(write.entry.value))
        const replied = yield* Effect.promise(() =>
          client.eval(atGivenTime, 1, algorithm, JSON.stringify(request), now)
        )
        expect(JSON.parse(String(replied))).toEqual(JSON.parse(reply))
        const parsed = (text: string | null | undefined) =>
          JSON.parse(text ?? "null", (name, value) =>
            name === "3" && String(value).startsWith("{") ? JSON.parse(value) : value
          )
        expect(parsed(yield* Effect.promise(() => client.get(algorithm)))).toEqual(parsed(onNode.get(algorithm)))
      }
      expect([...onNode.keys()].filter((key) => key.endsWith(":receipt")).length).toBeGreaterThan(8)
    })
  )

  it.live("a call is one command, goes by the server's clock, and leaves one entry that expires", () =>
    Effect.gen(function* () {
      const { client, url } = yield* server()
      const limiter = yield* limiterOn(yield* Redis.make({ url }))
      expect(yield* passed(limiter, call, 6)).toBe(6)
      const nextYear = Clocks.make({ wall: () => Date.now() + 3e10, monotonic: () => 0n, sleep: () => Effect.never })
      expect(yield* Effect.provideService(passed(limiter, call, 6), Clock.Clock, nextYear)).toBe(4)
      const commands = yield* Effect.promise(() => client.info("commandstats"))
      expect(commands).toContain("cmdstat_evalsha:calls=12,")
      expect(commands).not.toContain("cmdstat_mget")
      const keys = yield* Effect.promise(() => client.keys("*"))
      expect(keys).toHaveLength(1)
      expect(Math.round((yield* Effect.promise(() => client.ttl(keys[0]!))) / 3600)).toBe(10)
    })
  )

  it.live("a count does not grow with its senders, and each is counted once, also on a Cluster", () =>
    Effect.gen(function* () {
      const { servers } = yield* masters([16_383])
      const { client } = servers[0]!
      for (const key of ["plain", "with{a}tag", "{{twice}}"]) {
        expect(yield* fromMany(client, key)).toEqual(yield* fromMany(client, key))
        expect(yield* Effect.promise(() => client.strlen(key))).toBeLessThan(1000)
        const slot = yield* Effect.promise(() => client.cluster("KEYSLOT", key))
        const keys = yield* Effect.promise(() => client.cluster("GETKEYSINSLOT", slot, 100))
        expect(keys).toHaveLength(47)
        for (const key of keys) expect(yield* Effect.promise(() => client.pttl(key))).toBeGreaterThan(0)
      }
    })
  )

  it.live("receipts stay with their count where the server refuses their keys", () =>
    Effect.gen(function* () {
      const { client } = yield* server()
      yield* Effect.promise(() => client.acl("SETUSER", "default", "resetkeys", "~only"))
      expect(yield* fromMany(client, "only")).toEqual(yield* fromMany(client, "only"))
      expect(yield* Effect.promise(() => client.get("only"))).toContain('"tokens":50')
    })
  )

  it.live("a count of many limiters is shared with further ones, which leave their receipts valid", () =>
    Effect.gen(function* () {
      const { client, url } = yield* server()
      const db = yield* Redis.make({ url, deadline: "1 hour" })
      const earlier = yield* Effect.replicateEffect(limiterOn(db), 10)
      const large = { ...call, limit: 1000 }
      const replies = yield* fromMany(client, entry)
      yield* Effect.forEach(earlier, ({ consume }) => consume(large))
      expect(yield* fromMany(client, entry)).toEqual(replies)
      const limiter = yield* limiterOn(yield* Redis.make({ url }))
      expect(yield* limiter.consume(large)).toMatchObject({ remaining: 939 })
      expect(yield* earlier[0]!.consume(large)).toMatchObject({ remaining: 938 })
    })
  )

  it.live("an entry that is no count is replaced", () =>
    Effect.gen(function* () {
      const { client, url } = yield* server()
      const limiter = yield* limiterOn(yield* Redis.make({ url }))
      for (const spoil of [
        () => client.set(entry, "{"),
        () => client.set(entry, "7"),
        () => client.rpush(entry, "a")
      ]) {
        yield* Effect.promise<unknown>(() => client.del(entry).then<unknown>(spoil))
        expect(yield* passed(limiter, call, 12)).toBe(10)
        expect(yield* Effect.promise(() => client.get(entry))).toContain('"tokens":10')
      }
    })
  )

  const user = (rights: string) => ["--user", "app", "on", ">secret", "~*", "+@all", rights]
  const login = { username: "app", password: Redacted.make("secret") }
  for (const [name, options, asUser] of [
    ["a user without scripts", user("-@scripting"), login],
    ["a user without TIME", user("-time"), login],
    ["a server without EVALSHA", ["--rename-command", "EVALSHA", "HIDDEN"], {}]
  ] as const) {
    it.live(`the client of ${name} counts by itself, and says so once`, () => {
      const logged: Array<unknown> = []
      return Effect.gen(function* () {
        const { url } = yield* server(...options)
        const limiter = yield* limiterOn(yield* Redis.make({ url, ...asUser }))
        expect(yield* passed(limiter, call, 12)).toBe(10)
        expect(logged.filter((line) => String(line).includes("+time"))).toHaveLength(1)
      }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => logged.push(message))])))
    })
  }
})
