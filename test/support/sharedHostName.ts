/** Several servers behind one name, and a program that uses it. */
import * as Net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { Clock, Effect } from "effect"
import { Client, Gateway, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Clocks from "./Clocks.ts"
import { listening } from "./listening.ts"
import { recorder } from "./recorder.ts"

export const hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]

/** A node on each of the hosts, all with one port. */
export const nodesOn = Effect.fnUntraced(function* (options: NodeServer.NodeServerOptions = {}) {
  const { port } = yield* NodeServer.make(options)
  for (const host of hosts.slice(1)) yield* NodeServer.make({ ...options, host, port })
  return port
})

/** A program whose clock gains five seconds with each command, so that each may start a check. */
export const programOf = Effect.fnUntraced(function* (node: string) {
  const { layer, lines } = recorder()
  let skipped = 0n
  const real = yield* Clock.Clock
  const clock = Clocks.make({
    wall: Date.now,
    monotonic: () => process.hrtime.bigint() + skipped,
    sleep: (duration) => real.sleep(duration)
  })
  const own = <A, E, R>(self: Effect.Effect<A, E, R>) =>
    Effect.provideService(Effect.provide(self, layer), Clock.Clock, clock)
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

/** A load balancer that leads to two nodes in turn. */
const balanced = Effect.gen(function* () {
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
  return yield* listening(balancer, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
})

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
    yield* Effect.callback<void>((resume) => void relay.listen(port, host, () => resume(Effect.void)))
    yield* Effect.addFinalizer(() => Effect.sync(() => relay.close()))
    return port
  })

/** What a name leads to, its addresses, the servers with their port, and the words that report it. */
export const mistakes = [
  ["three nodes", hosts, nodesOn(), "leads to several nodes, at 127.0.0.1, 127.0.0.2, 127.0.0.3"],
  ["three published servers", hosts, nodesOn({ emulateQuirks: true }), "seems to lead to several nodes"],
  ["a load balancer in front of two nodes", ["127.0.0.1"], balanced, "leads to several nodes, at 127.0.0.1"]
] as const

/** The same for names that are right. */
export const noMistakes = [
  ["several gateways", hosts, gateways],
  ["one node with IPv4 and IPv6", ["127.0.0.1", "::1"], relayed("::1", false)],
  ["one published server with IPv4 and IPv6", ["127.0.0.1", "::1"], relayed("::1", true)],
  ["one node with two addresses of a family, and one that refuses", hosts, relayed("127.0.0.2", false)]
] as const
