/** A NAT or a firewall has forgotten a connection to a healthy server. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option } from "effect"
import { listening } from "../../support/listening.ts"
import { pem } from "../../support/tls.ts"
import { poll } from "../../support/until.ts"
import { tlsLines } from "../certificates.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, masters, sentinelOf, start, untilReply, urlOf } from "../servers.ts"
import { eventually, processOf } from "../troubles.ts"

/** A command that waits for its deadline fails the test. */
const timeouts = { attemptTimeout: "1 second", deadline: "1 hour" } as const

/** A way to a server. `forget` makes it hold back all that comes on its present connections, even their end. */
const natTo = Effect.fnUntraced(function* (target: number) {
  const tunnels: Array<{ down: Net.Socket; up: Net.Socket; held?: Array<Buffer>; error?: unknown }> = []
  const server = Net.createServer((down) => {
    const tunnel: (typeof tunnels)[number] = { down, up: Net.connect(target, "127.0.0.1") }
    const { up } = tunnel
    tunnels.push(tunnel)
    down.on("data", (bytes: Buffer) => tunnel.held?.push(bytes) ?? up.write(bytes))
    down.on("error", (error) => Object.assign(tunnel, { error })).on("close", () => tunnel.held ?? up.destroy())
    up.on("data", (bytes) => tunnel.held ?? down.write(bytes))
    up.on("error", () => {}).on("close", () => tunnel.held ?? down.destroy())
  })
  const close = () => tunnels.forEach(({ down, up }) => void [down.destroy(), up.destroy()])
  const forget = Effect.sync(() =>
    tunnels.filter(({ down }) => !down.destroyed).map((tunnel) => Object.assign(tunnel, { held: tunnel.held ?? [] }))
  )
  return { forget, port: yield* listening(server, "127.0.0.1", close), tunnels }
})

describe.skipIf(!isInstalled)("a forgotten connection", { concurrent: true }, () => {
  for (const scheme of ["redis", "rediss"]) {
    it.live(`to ${scheme}:// is replaced within a command, and what it still holds never arrives`, () =>
      Effect.gen(function* () {
        const secure = yield* freePort
        const flags = [...tlsLines, `tls-port ${secure}`].flatMap((line) => `--${line}`.split(" "))
        const server = yield* start(yield* freePort, ...flags)
        const nat = yield* natTo(scheme === "rediss" ? secure : server.port)
        const url = `${scheme}://127.0.0.1:${nat.port}`
        const { db, logged } = yield* processOf({
          url,
          tls: scheme === "rediss" ? { ca: pem("ca.crt") } : undefined,
          ...timeouts
        })
        yield* eventually(db.get("k"))
        const [old] = yield* nat.forget
        expect(yield* db.put("k", "old")).toBe("STORED")
        yield* nat.forget
        expect(yield* db.delete("k")).toBe("REMOVED")
        // The reset keeps the system from sending the put again, and the server has dropped a proxy's connection.
        yield* poll(Effect.void, () => old!.down.destroyed && old!.up.destroyed)
        expect(old!.error).toMatchObject({ code: "ECONNRESET" })
        expect([yield* db.get("k"), logged("does not answer")]).toEqual([Option.none(), []])
      })
    )
  }

  it.live("to a master of a Cluster is replaced within a command", () =>
    Effect.gen(function* () {
      const server = (yield* masters([16_383])).servers[0]!
      const nat = yield* natTo(server.port)
      yield* call(server, "config", "SET", "cluster-announce-port", nat.port)
      yield* untilReply(server, ["cluster", "SLOTS"], new RegExp(`,${nat.port},`))
      const { db } = yield* processOf({ url: urlOf(nat), cluster: true, ...timeouts })
      yield* eventually(db.put("k", 1))
      yield* nat.forget
      expect(yield* db.delete("k")).toBe("REMOVED")
    })
  )

  it.live("is not mistaken for a busy server, which gets no command twice", () =>
    Effect.gen(function* () {
      const server = yield* start(yield* freePort)
      const nat = yield* natTo(server.port)
      const { db } = yield* processOf({ url: urlOf(nat), ...timeouts })
      yield* eventually(db.get("k"))
      const before = nat.tunnels.length
      server.child.kill("SIGSTOP")
      const added = yield* Effect.forkChild(db.add("k", 1))
      yield* poll(Effect.void, () => nat.tunnels.length > before)
      server.child.kill("SIGCONT")
      expect(yield* Fiber.join(added)).toBe("STORED")
      yield* poll(Effect.void, () => nat.tunnels[before]!.down.destroyed)
      expect(nat.tunnels[before - 1]!.down.destroyed).toBe(false)
    })
  )

  it.live("is not mistaken for one on which a large value is still on its way", () =>
    Effect.gen(function* () {
      const server = yield* start(yield* freePort)
      const [thin, dead] = [yield* natTo(server.port), yield* natTo(server.port)]
      const hasty = { ...timeouts, attemptTimeout: "200 millis" } as const
      const [sender, other] = yield* Effect.forEach([thin, dead], (nat) =>
        Effect.tap(processOf({ url: urlOf(nat), ...hasty }), ({ db }) => eventually(db.get("k")))
      )
      const [tunnel] = yield* thin.forget
      const stored = yield* Effect.forkChild(sender!.db.put("large", "x".repeat(250_000)))
      // Meanwhile, two connections that owe a short reply are replaced, one after the other.
      yield* Effect.repeat(Effect.andThen(dead.forget, eventually(other!.db.get("k"))), { times: 1 })
      expect(tunnel!.down.destroyed).toBe(false)
      tunnel!.up.write(Buffer.concat(tunnel!.held))
      Object.assign(tunnel!, { held: undefined })
      expect(yield* Fiber.join(stored)).toBe("STORED")
    })
  )

  it.live("is replaced although a large value waits behind the command that gets no reply", () =>
    Effect.gen(function* () {
      const nat = yield* natTo((yield* start(yield* freePort)).port)
      const { db } = yield* processOf({ url: urlOf(nat), ...timeouts })
      yield* eventually(db.put("k", 1))
      const [tunnel] = yield* nat.forget
      const deleted = yield* Effect.forkChild(db.delete("k"))
      yield* poll(Effect.void, () => tunnel!.held.length > 0)
      yield* Effect.forkChild(db.put("large", "x".repeat(3_000_000)))
      expect(yield* Fiber.join(deleted)).toBe("REMOVED")
    })
  )

  it.live("to a Sentinel is subscribed again", () =>
    Effect.gen(function* () {
      const sentinel = yield* sentinelOf((yield* start(yield* freePort)).port)
      const nat = yield* natTo(sentinel.port)
      yield* processOf({ url: urlOf(nat), sentinel: "main", ...timeouts, deadline: "5 seconds" })
      yield* untilReply(sentinel, ["client", "LIST"], / sub=2 /)
      yield* nat.forget
      // The Sentinel still has the first subscriber.
      yield* untilReply(sentinel, ["client", "LIST"], /( sub=2 .*){2}/s)
    })
  )
})
