/** One name is one node. The log and `ghostdb ping` say so where it is not. */
import * as Net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { Client, Gateway, GhostDBMemory, NodeServer, SocketTransport } from "effect-ghostdb"
import { runHere, startHere, until } from "../cli/support.js"
import * as Clocks from "../support/Clocks.js"
import { listening } from "../support/listening.js"
import * as NameServer from "../support/NameServer.js"
import { recorder } from "../support/recorder.js"
import { isLinux } from "../support/tools.js"

const hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]

/** A node on each of the hosts, all with one port. */
const nodesOn = Effect.fnUntraced(function* (options: NodeServer.NodeServerOptions = {}) {
  const { port } = yield* NodeServer.make(options)
  for (const host of hosts.slice(1)) yield* NodeServer.make({ ...options, host, port })
  return port
})

/** A program whose clock gains five seconds with each command, so that each may start a check. */
const programOf = Effect.fnUntraced(function* (node: string) {
  const { layer, lines } = recorder()
  let skipped = 0n
  const real = yield* Effect.clock
  const clock = Clocks.make({
    wall: Date.now,
    monotonic: () => process.hrtime.bigint() + skipped,
    sleep: (duration) => real.sleep(duration)
  })
  const own = <A, E, R>(self: Effect.Effect<A, E, R>) => Effect.withClock(Effect.provide(self, layer), clock)
  const options = { nodes: [node], attemptTimeout: "1 hour", deadline: "1 day", idleTimeout: "1 day" } as const
  const db = yield* own(Effect.provide(Client.make(options), SocketTransport.layer))
  const warnings = () => lines.filter(({ level }) => level === "WARN").map(({ text }) => text)
  const useUntil = Effect.fnUntraced(function* (isDone: () => boolean) {
    do {
      yield* own(db.get("k"))
      yield* Effect.promise(() => sleep(10))
      skipped += 5_000_000_000n
    } while (!isDone())
  })
  return { useUntil, warnings, warned: useUntil(() => warnings().length > 0) }
})

const ping = (node: string, ...flags: Array<string>) => runHere(["ping", "--nodes", node, "--timeout", "60s", ...flags])

describe.skipIf(!isLinux)("a name", () => {
  for (const [kind, emulateQuirks, words] of [
    ["nodes", false, "leads to several nodes, at 127.0.0.1, 127.0.0.2, 127.0.0.3"],
    ["published servers", true, "seems to lead to several nodes"]
  ] as const) {
    it.scopedLive(`of three ${kind} is reported in the log, once, and by ping`, () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const name = names.set("headless", hosts)
        const node = `${name}:${yield* nodesOn({ emulateQuirks })}`
        const program = yield* programOf(node)
        yield* program.useUntil(() => names.timesAsked(name) > 4)
        expect(program.warnings()).toEqual([expect.stringContaining(`the name ${node} ${words}`)])
        const { code, stderr, stdout } = yield* ping(node)
        expect([code, stdout, stderr]).toEqual([
          0,
          expect.stringContaining(words),
          expect.stringContaining("a name of its own")
        ])
        expect(JSON.parse((yield* ping(node, "--json")).stdout).nodes[0].warning).toContain(words)
        const watch = yield* startHere(["ping", "--nodes", node, "--watch", "--interval", "100ms"])
        yield* until("the watch reports it", () => watch.stdout().includes(words))
      })
    )
  }

  it.scopedLive(
    "that moves while its old node runs is reported by the programs on that node, and through them by ping",
    () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const name = names.set("moving", ["127.0.0.1"])
        const node = `${name}:${yield* nodesOn()}`
        const program = yield* programOf(node)
        yield* program.useUntil(() => names.timesAsked(name) > 4)
        expect(program.warnings()).toEqual([])
        names.set("moving", ["127.0.0.2"])
        yield* program.warned
        expect(program.warnings()[0]).toContain("another node than the one in use, which still runs: now to 127.0.0.2")
        expect((yield* ping(node)).stdout).toContain("leads running programs to another node too")
      })
  )

  it.scopedLive("of a load balancer in front of two nodes is reported", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const port = yield* nodesOn()
      const sockets: Array<Net.Socket> = []
      const balancer = Net.createServer((down) => {
        const up = Net.connect(port, hosts[(sockets.length / 2) % 2]!)
        sockets.push(
          down.on("error", () => {}),
          up.on("error", () => {})
        )
        down.pipe(up).pipe(down)
      })
      const front = yield* listening(balancer, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
      const node = `${names.set("balanced", ["127.0.0.1"])}:${front}`
      const program = yield* programOf(node)
      yield* program.warned
      expect(program.warnings()[0]).toContain("leads to several nodes")
      expect((yield* ping(node)).stdout).toContain("leads to several nodes")
    })
  )

  const gateways = Effect.gen(function* () {
    const { port } = yield* Gateway.make()
    for (const host of hosts.slice(1)) yield* Gateway.make({ host, port })
    return port
  })
  /** One node, which a relay also makes reachable at a second address. */
  const relayed = (host: string, emulateQuirks: boolean) =>
    Effect.gen(function* () {
      const { port } = yield* NodeServer.make({ emulateQuirks })
      const relay = Net.createServer((down) => {
        const up = Net.connect(port, "127.0.0.1").on("error", () => {})
        down
          .on("error", () => up.destroy())
          .pipe(up)
          .pipe(down)
      })
      yield* Effect.async<void>((resume) => void relay.listen(port, host, () => resume(Effect.void)))
      yield* Effect.addFinalizer(() => Effect.sync(() => relay.close()))
      return port
    })

  for (const [what, addresses, servers] of [
    ["several gateways", hosts, gateways],
    ["one node with IPv4 and IPv6", ["127.0.0.1", "::1"], relayed("::1", false)],
    ["one published server with IPv4 and IPv6", ["127.0.0.1", "::1"], relayed("::1", true)],
    ["one node with two addresses of a family, and one that refuses", hosts, relayed("127.0.0.2", false)]
  ] as const) {
    it.scopedLive(`of ${what} is no mistake`, () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const name = names.set("fine", addresses)
        const node = `${name}:${yield* servers}`
        const program = yield* programOf(node)
        yield* program.useUntil(() => names.timesAsked(name) > 4)
        const { code, stderr, stdout } = yield* ping(node)
        expect([program.warnings(), code, stderr, stdout.includes("but")]).toEqual([[], 0, "", false])
      }).pipe(Effect.provide(GhostDBMemory()))
    )
  }
})
