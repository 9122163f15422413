/** Wherever a program's client of `ioredis` connects, the layer reaches the same server and database. */
import { createConnection } from "node:net"
import { join } from "node:path"
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Scope, Stream } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { AbstractConnector, Redis as Client, Cluster, type ClusterOptions, SentinelConnector } from "ioredis"
import { recorder } from "../../support/recorder.ts"
import { pem } from "../../support/tls.ts"
import { tlsLines } from "../certificates.ts"
import { ownPrefix } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { call, folder, freePort, masters, replicaOf, type Server, sentinelOf, start, untilReply } from "../servers.ts"
import { eventually } from "../troubles.ts"

const [host, ip] = ["localhost", "127.0.0.1"]
const password = "pw"
const user = { username: "app", password: "p@ss" }
const tls = { ca: pem("ca.crt") }

const withTls = (port: number) => [...tlsLines, `tls-port ${port}`]
const flags = (lines: ReadonlyArray<string>) => lines.flatMap((line) => `--${line}`.split(" "))

const lock = Effect.fnUntraced(function* (server: Server) {
  yield* call(server, "acl", "SETUSER", user.username, "on", `>${user.password}`, "~*", "&*", "+@all")
  yield* call(server, "acl", "SETUSER", "default", `>${password}`)
  return server.port
})

/** The ports of all servers. Those that are locked need a password, and those that are secure speak TLS. */
const startAll = Effect.gen(function* () {
  const path = join(yield* folder, "socket")
  const secure = yield* freePort
  const master = yield* start(
    yield* freePort,
    ...flags([...withTls(secure), `unixsocket ${path}`, "repl-diskless-sync-delay 0"])
  )
  yield* replicaOf(master)
  const locked = yield* lock(yield* start(yield* freePort))
  const sentinel = yield* sentinelOf(master.port)
  yield* call(sentinel, "sentinel", "SET", "main", "down-after-milliseconds", 600_000)
  yield* untilReply(sentinel, ["sentinel", "REPLICAS", "main"], /flags,slave,link/)
  const lockedSentinel = yield* lock(yield* sentinelOf(locked, `sentinel auth-pass main ${password}`))
  const secureSentinel = yield* freePort
  yield* sentinelOf(secure, ...withTls(secureSentinel), "tls-replication yes")
  const secureNode = yield* freePort
  const named = [`cluster-announce-hostname ${host}`, "cluster-preferred-endpoint-type hostname"]
  const [nodes, lockedNodes] = yield* Effect.all(
    [
      masters([8191, 16383]),
      masters([8191, 16383]),
      masters([16383], ...flags([...withTls(secureNode), "tls-cluster yes", ...named]))
    ],
    { concurrency: "unbounded" }
  )
  return {
    port: master.port,
    path,
    secure,
    locked,
    sentinel: sentinel.port,
    lockedSentinel,
    secureSentinel,
    node: nodes.servers[0]!.port,
    lockedNodes: yield* Effect.forEach(lockedNodes.servers, lock),
    secureNode,
    closed: yield* freePort
  }
})

type Given = Effect.Success<typeof startAll>

/** A form, and what the layer logs about it. */
type Form = readonly [name: string, make: (given: Given) => Client | Cluster, warning?: RegExp]

/** Options that work, although the types of `ioredis` lack them. */
const untyped = (options: object) => options

const single: ReadonlyArray<Form> = [
  ["a port", (g) => new Client(g.port)],
  ["a port, a host and options", (g) => new Client(g.port, host, { db: 1 })],
  ["host:port", (g) => new Client(`${host}:${g.port}`)],
  ["an object", (g) => new Client({ host, port: g.port })],
  ["numbers as texts", (g) => new Client(untyped({ host, port: `${g.port}`, db: "2" }))],
  ["empty settings", (g) => new Client(g.port, untyped({ db: null, password: "", tls: null, Connector: null }))],
  ["a URL with a database", (g) => new Client(`redis://${host}:${g.port}/3`)],
  ["a URL with a password", (g) => new Client(`redis://:pw@${host}:${g.locked}`)],
  ["a URL with a user", (g) => new Client(`redis://app:p%40ss@${host}:${g.locked}/4`)],
  ["a URL with parameters", (g) => new Client(`redis://${host}:${g.locked}?password=pw&db=5&family=4`)],
  ["a user", (g) => new Client({ host, port: g.locked, ...user })],
  ["a user without a password", (g) => new Client({ host, port: g.port, username: "default" })],
  ["rediss://", (g) => new Client(`rediss://${host}:${g.secure}`, { tls })],
  ["tls", (g) => new Client({ host, port: g.secure, tls })],
  ["a Unix socket", (g) => new Client(g.path, { db: 6 })],
  ["lazyConnect", (g) => new Client({ host, port: g.port, lazyConnect: true })],
  ["a duplicate", (g) => new Client({ host, port: g.port, lazyConnect: true }).duplicate({ db: 7 })],
  ["other replies", (g) => new Client(g.port, untyped({ stringNumbers: true, replyMapping: "resp3" }))],
  ["himportFieldsets", (g) => new Client(g.port, untyped({ himportFieldsets: [{ name: "a", fields: ["b"] }] }))],
  [
    "a connector that tries servers in turn",
    (g) => {
      class Connector extends AbstractConnector {
        attempts = 0
        constructor() {
          super(0)
        }
        connect = async () => {
          this.stream = createConnection({ host, port: this.attempts++ === 0 ? g.closed : g.port })
          return this.stream
        }
      }
      return new Client({ port: g.closed, Connector })
    }
  ]
]

const group = (port: number, fields: object = {}) => ({ sentinels: [{ host, port, ...fields }], name: "main" })

const underSentinel: ReadonlyArray<Form> = [
  ["one Sentinel", (g) => new Client(group(g.sentinel))],
  ["a database and lazyConnect", (g) => new Client({ ...group(g.sentinel), db: 8, lazyConnect: true })],
  [
    "no hosts, and one that is down",
    (g) => new Client({ sentinels: [{ port: g.closed }, { port: g.sentinel }], name: "main" })
  ],
  ["passwords", (g) => new Client({ ...group(g.lockedSentinel), password, sentinelPassword: password })],
  [
    "users",
    (g) => new Client({ ...group(g.lockedSentinel), ...user, sentinelUsername: "app", sentinelPassword: user.password })
  ],
  [
    "an entry with undefined fields",
    (g) => new Client({ ...group(g.lockedSentinel, { password: undefined }), password, sentinelPassword: password })
  ],
  ["an entry with other fields", (g) => new Client(group(g.sentinel, { ...user, tls, path: g.path }))],
  ["TLS", (g) => new Client({ ...group(g.secureSentinel), sentinelTLS: tls, tls, enableTLSForSentinelMode: true })],
  ["tls that is not enabled", (g) => new Client({ ...group(g.sentinel), tls })],
  [
    "natMap",
    (g) => new Client({ ...group(g.sentinel), password, natMap: { [`${ip}:${g.port}`]: { host, port: g.locked } } })
  ],
  ["the role slave", (g) => new Client({ ...group(g.sentinel), role: "slave" })],
  [
    "SentinelConnector with the role slave",
    (g) => new Client(untyped({ ...group(g.sentinel), role: "slave", Connector: SentinelConnector }))
  ],
  [
    "a subclass of SentinelConnector with the role slave",
    (g) => new Client(untyped({ ...group(g.sentinel), role: "slave", Connector: class extends SentinelConnector {} }))
  ]
]

const at = (ports: ReadonlyArray<number>, fields: object = {}) => ports.map((port) => ({ host, port, ...fields }))

const dnsLookup: NonNullable<ClusterOptions["dnsLookup"]> = (name, found) =>
  found(name === "node.invalid" ? null : new Error(name), ip)

const ofCluster: ReadonlyArray<Form> = [
  ["an object", (g) => new Cluster([{ host, port: g.node }])],
  ["a port", (g) => new Cluster([g.node])],
  ["a port as a text", (g) => new Cluster([`${g.node}`])],
  ["host:port", (g) => new Cluster([`${host}:${g.node}`])],
  ["a URL, whose scheme and database do not count", (g) => new Cluster([`rediss://${host}:${g.node}/2`])],
  ["a first node that is down", (g) => new Cluster(at([g.closed, g.node]))],
  ["lazyConnect and scaleReads", (g) => new Cluster(at([g.node]), { lazyConnect: true, scaleReads: "all" })],
  ["a database that it lacks", (g) => new Cluster(at([g.node]), { redisOptions: { db: 2 } }), /client's db: 2/],
  ["a password", (g) => new Cluster(at(g.lockedNodes.slice(1)), { redisOptions: { password } })],
  ["a user", (g) => new Cluster(at(g.lockedNodes), { redisOptions: user })],
  ["passwords in objects", (g) => new Cluster(at(g.lockedNodes, { password }), { redisOptions: { password: "no" } })],
  ["undefined fields", (g) => new Cluster(at(g.lockedNodes, { password: undefined }), { redisOptions: { password } })],
  ["users in URLs", (g) => new Cluster(g.lockedNodes.map((port) => `redis://app:p%40ss@${host}:${port}`))],
  [
    "passwords in URLs, beside a user",
    (g) =>
      new Cluster(
        g.lockedNodes.map((port) => `redis://:pw@${host}:${port}`),
        { redisOptions: user }
      )
  ],
  ["passwords in parameters", (g) => new Cluster(g.lockedNodes.map((port) => `${host}:${port}?password=pw`))],
  ["TLS", (g) => new Cluster(at([g.secureNode]), { redisOptions: { tls } })],
  [
    "TLS in an object, and names that stay",
    (g) => new Cluster(at([g.secureNode], { tls }), { dnsLookup: (name, found) => found(null, name) })
  ],
  ["natMap", (g) => new Cluster(at([g.node]), { natMap: { [`${ip}:${g.node}`]: { host, port: g.node } } })],
  ["a natMap function that gives false", (g) => new Cluster(at([g.node]), untyped({ natMap: () => false }))],
  ["dnsLookup", (g) => new Cluster(at(g.lockedNodes, { host: "node.invalid", password }), { dnsLookup })],
  [
    "SRV records, of which the best has no address",
    (g) =>
      new Cluster([{ host: "service.invalid" }], {
        useSRVRecords: true,
        resolveSrv: (_, found) =>
          found(
            null,
            ["gone.invalid", "node.invalid"].map((name, priority) => ({ name, port: g.node, priority, weight: 0 }))
          ),
        dnsLookup
      })
  ]
]

/** Their hash tags put these keys on different shards. */
const keys = ["{a}", "{b}"]

const agrees = Effect.fnUntraced(function* (given: Given, [, make, warning]: Form) {
  const client = make(given)
  client.on("error", () => {})
  yield* Effect.addFinalizer(() => Effect.sync(() => client.disconnect()))
  const { layer, lines } = recorder()
  const options = { client, prefix: ownPrefix() }
  const db = yield* Effect.provide(Redis.make(options), layer)
  for (const key of keys) {
    yield* eventually(db.put(key, 1))
    // The client may read from a replica.
    yield* eventually(Effect.tryPromise(async () => expect(await client.get(options.prefix + key)).toBe("1")))
  }
  const { stream } = yield* Effect.provide(Redis.invalidations(options), layer)
  yield* Stream.runHead(Stream.filter(stream, (told) => told._tag === "All" && told.silent !== true))
  const ignored = lines.map(({ text }) => text).filter((text) => text.includes("ignores"))
  expect(ignored).toEqual(warning === undefined ? [] : [expect.stringMatching(warning)])
})

describe.skipIf(!isInstalled)("a client", () => {
  const scope = Effect.runSync(Scope.make())
  let given: Given
  beforeAll(async () => {
    given = await Effect.runPromise(Scope.provide(startAll, scope))
  })
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

  for (const [kind, forms] of Object.entries({
    "one server": single,
    Sentinels: underSentinel,
    "a Cluster": ofCluster
  })) {
    describe(`for ${kind} reads what the layer writes, with`, () => {
      for (const form of forms) it.live(form[0], () => agrees(given, form))
    })
  }
})
