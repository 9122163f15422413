/** Who logs in to servers and Sentinels, and when that changes. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Redacted, Result } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as Client, Cluster } from "ioredis"
import { recorder } from "../../support/recorder.ts"
import { pem } from "../../support/tls.ts"
import { tlsLines } from "../certificates.ts"
import { isInstalled } from "../programs.ts"
import { freePort, masters, sentinelOf, start } from "../servers.ts"
import { changePassword } from "../troubles.ts"

const patient = { attemptTimeout: "30 seconds", deadline: "30 seconds" } as const

const server = Effect.flatMap(freePort, start)

describe.skipIf(!isInstalled)("a password that is renewed", () => {
  it.live("is asked for before each connection, whether a function or an Effect gives it", () =>
    Effect.gen(function* () {
      const one = yield* server
      const url = `redis://127.0.0.1:${one.port}`
      let token = "token1"
      let asked = 0
      yield* changePassword(one, "app", token)
      const given = () => {
        asked++
        return token
      }
      const { layer, lines } = recorder()
      const clients = yield* Effect.forEach(
        [
          { username: "app", password: given },
          { username: async () => "app", password: async () => Redacted.make(given()) },
          { username: Effect.succeed("app"), password: Effect.sync(given) }
        ],
        (login) => Redis.make({ url, ...login, ...patient })
      ).pipe(Effect.provide(layer))
      const stored = Effect.forEach(clients, (db) => db.put("k", 1))
      expect(yield* stored).toEqual(["STORED", "STORED", "STORED"])
      expect(asked).toBe(3)
      token = "token2"
      yield* changePassword(one, "app", token)
      expect(yield* stored).toEqual(["STORED", "STORED", "STORED"])
      expect(asked).toBe(6)
      expect(lines).toEqual([])
    })
  )

  it.live("that cannot be had is an outage that says so, and is asked for again", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      yield* Effect.promise(() => client.config("SET", "requirepass", "token"))
      let answer: Effect.Effect<string, Error> = Effect.fail(new Error("no credentials in this environment"))
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}`, password: Effect.suspend(() => answer) })
      expect(String(yield* Effect.flip(db.get("k")))).toContain("no password: no credentials in this environment")
      answer = Effect.succeed("token")
      yield* Effect.repeat(Effect.result(db.put("k", 1)), { until: Result.isSuccess })
    })
  )

  it.live("is used for all servers of a Cluster", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([8191, 16383])
      let token = "token1"
      const renew = (next: string) =>
        Effect.andThen(
          Effect.sync(() => {
            token = next
          }),
          Effect.forEach(servers, (server) => changePassword(server, "app", next))
        )
      yield* renew("token1")
      const db = yield* Redis.make({ ...options, ...patient, username: "app", password: () => token })
      const stored = Effect.forEach(["a", "b", "c", "d"], (key) => db.put(key, 1))
      yield* stored
      yield* renew("token2")
      yield* stored
      expect(yield* db.flush).toBe("FLUSHED")
    })
  )

  it.live("may be changed in the options of the program's own client", () =>
    Effect.gen(function* () {
      const one = yield* server
      const { options, servers } = yield* masters([16383])
      yield* Effect.forEach([one, ...servers], (server) => changePassword(server, "app", "token1"))
      const login = { username: "app", password: "token1" }
      const single = new Client({ port: one.port, host: "127.0.0.1", ...login })
      const cluster = new Cluster(options.url, { redisOptions: { ...login } })
      for (const client of [single, cluster]) {
        client.on("error", () => {})
        yield* Effect.addFinalizer(() => Effect.sync(() => client.disconnect()))
      }
      const clients = yield* Effect.forEach([single, cluster], (client) => Redis.make({ client, ...patient }))
      const stored = Effect.forEach(clients, (db) => db.put("k", 1))
      yield* stored
      single.options.password = "token2"
      cluster.options.redisOptions!.password = "token2"
      yield* Effect.forEach([one, ...servers], (server) => changePassword(server, "app", "token2"))
      yield* stored
    })
  )
})

describe.skipIf(!isInstalled)("Sentinels", () => {
  const stores = (options: Redis.RedisOptions) =>
    Effect.scoped(Effect.flatMap(Redis.make({ sentinel: "main", ...patient, ...options }), (db) => db.put("k", 1)))

  it.live("get the password that they ask for: their own, that of the URL, or that of the servers", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      const { client: asked, port: sentinel } = yield* sentinelOf(port)
      const at = `127.0.0.1:${sentinel}`
      const pw = Redacted.make("pw")
      // No password at all, although one is given for the servers.
      yield* Effect.promise(() => client.config("SET", "requirepass", "pw"))
      expect(yield* stores({ url: `redis://${at}`, password: pw })).toBe("STORED")
      yield* Effect.promise(() => asked.acl("SETUSER", "default", ">pw"))
      expect(yield* stores({ url: `redis://${at}`, password: pw })).toBe("STORED")
      expect(yield* stores({ url: `redis://:pw@${at}` })).toBe("STORED")
      yield* Effect.promise(() => asked.acl("SETUSER", "default", "resetpass", ">other"))
      expect(yield* stores({ url: `redis://:other@${at}`, password: pw })).toBe("STORED")
      yield* Effect.promise(() => asked.acl("SETUSER", "seeker", "on", ">third", "~*", "&*", "+@all"))
      const own = { sentinelUsername: "seeker", sentinelPassword: Redacted.make("third") }
      expect(yield* stores({ url: `redis://${at}`, password: pw, ...own })).toBe("STORED")
      const error = yield* Effect.flip(
        stores({ url: `redis://${at}`, password: pw, attemptTimeout: "1 second", deadline: "5 seconds" })
      )
      expect(error.message).toMatch(/the Sentinels refuse: WRONGPASS/)
    })
  )

  it.live("behind a rediss:// URL speak TLS, or only their servers do", () =>
    Effect.gen(function* () {
      const [plain, encrypted, secure, alone] = yield* Effect.all([freePort, freePort, freePort, freePort])
      const tls = { ca: pem("ca.crt") }
      const server = yield* start(
        plain,
        ...["--tls-port", `${encrypted}`],
        ...tlsLines.flatMap((line) => `--${line}`.split(" "))
      )
      const { client, port } = yield* sentinelOf(encrypted, ...tlsLines, "tls-replication yes", `tls-port ${secure}`)
      expect(yield* stores({ url: `rediss://127.0.0.1:${port}`, tls })).toBe("STORED")
      expect(yield* stores({ url: `rediss://127.0.0.1:${secure}`, tls })).toBe("STORED")
      yield* sentinelOf(plain, ...tlsLines, `tls-port ${alone}`)
      expect(yield* stores({ url: `redis://127.0.0.1:${alone}`, sentinelTls: true, tls })).toBe("STORED")
      yield* Effect.promise(() => server.client.config("SET", "requirepass", "pw"))
      yield* Effect.promise(() => client.acl("SETUSER", "default", ">pw"))
      expect(yield* stores({ url: `rediss://:pw@127.0.0.1:${secure}`, tls })).toBe("STORED")
      // A password is not sent without TLS.
      const limits = { attemptTimeout: "1 second", deadline: "5 seconds" } as const
      const error = yield* Effect.flip(stores({ url: `rediss://:pw@127.0.0.1:${port}`, tls, ...limits }))
      expect(error.message).toContain("Sentinel")
    })
  )
})
