/**
 * Requests that the servers of releases answered: an embedded node in each dialect, a node for production, a gateway, and the page
 * of `ghostdb ui`. The commands that scripts read, and the variables of their environment, are here too.
 */
import { execFile, execFileSync, spawn } from "node:child_process"
import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"
import { createInterface } from "node:readline"
import { Effect, Layer, Schedule, Schema, type Scope } from "effect"
import { Client, type Dialect, Gateway, GhostDB, GhostDBTest, NodeServer, SocketTransport, Stats } from "effect-ghostdb"
import * as Reports from "../../src/cache/stats/Reports.ts"
import { isInstalled } from "../redis/programs.ts"
import { freePort, start as startRedis } from "../redis/servers.ts"
import { root } from "../support/compiler.ts"

/** An answer that differs from the promised one. */
interface Missing {
  readonly name: string
  readonly reason: string
}

/** A path with the body that is posted there, or `"GET"`, and a part of the answer or its headers. */
type Route = readonly [path: string, request: object | "GET", answer: string]

const gobj = (dialect: "v2" | "raft", TTL: number | string): ReadonlyArray<Route> => [
  ["put", { Gobj: { Key: "a", Value: { b: 1 }, TTL } }, '"Message":"STORED"'],
  ["get", { Gobj: { Key: "a" } }, '"Value":{"b":1}'],
  ["add", { Gobj: { Key: "a", Value: 2, TTL } }, '"Message":"NOT_STORED"'],
  ["nodeSize", {}, '"Value":1'],
  ["delete", { Gobj: { Key: "a" } }, '"Message":"REMOVED"'],
  ["flush", {}, '"Message":"FLUSH"'],
  ["ping", {}, '"Message":"Pong!"'],
  ["getSysMetrics", {}, '"Status":1'],
  dialect === "v2" ? ["getAppMetrics", {}, '"Status":1'] : ["getLeader", {}, '"Message":"127.0.0.1:']
]

type OwnDialect = "v1" | "v2"

const entry = (dialect: OwnDialect, Key: string, members: object = {}) => {
  const own = { Key, Value: "1", TTL: -1 }
  return { ...(dialect === "v1" ? own : { Gobj: own }), ...members }
}

const stored = { v1: '"Value":"1"', v2: '"Message":"STORED"' }

/** What nodes add to the protocol since 0.1.0-7e3bb5f. Clients of that release send it to every later node. */
const added = (dialect: OwnDialect): ReadonlyArray<Route> => [
  ["handover", { Known: 60_000 }, '"IsBehind":false'],
  ["ping", { Replaces: true }, '"Replaces":true'],
  ["ping", { Replaces: true, Fence: "" }, '"Fence":"'],
  ["get", entry(dialect, "b", { Fence: "" }), '"Fence":"'],
  ["put", entry(dialect, "b", { Fence: "broken" }), "NOT_STORED"],
  ["put", entry(dialect, "b", { Fence: "" }), stored[dialect]],
  ["locate", { Key: "b" }, '"KeptFor":null'],
  ["ping", { Writes: null }, '"Next":"'],
  ...['"Next":"', '"More":false', '"Owed":[]', '"Keys":null'].map((part): Route => ["writes", { After: "" }, part]),
  ["handover", { Written: ["b"] }, '"IsBehind":false'],
  ["get", entry(dialect, "b"), "CACHE_MISS"]
]

const take = { algorithm: "window", tokens: 1, interval: 86_400_000, limit: 5, allowOverflow: false }

const counting = (dialect: OwnDialect, serial: number) => {
  const request = { sender: "released", serial, retriedFor: 60_000, takes: [take] }
  const own = { Key: "counted", Value: dialect === "v1" ? JSON.stringify(request) : request, TTL: 0 }
  return { ...(dialect === "v1" ? own : { Gobj: own }), Fence: "" }
}

/** A reply tells the count from before the request, and a request that is sent again is not counted again. */
const counted = (dialect: OwnDialect): ReadonlyArray<Route> => {
  const quote = dialect === "v1" ? '\\"' : '"'
  const tokens = (count: number) => `${quote}tokens${quote}:${count},`
  return [
    ["count", counting(dialect, 1), `${quote}now${quote}:`],
    ["count", counting(dialect, 2), tokens(1)],
    ["count", counting(dialect, 2), tokens(1)],
    ["count", counting(dialect, 3), tokens(2)]
  ]
}

/** What nodes add since 0.2.0. */
const addedLater = (dialect: OwnDialect): ReadonlyArray<Route> => [
  ...counted(dialect),
  ["handover", { Away: 0 }, '"Awaits":[]'],
  ["handover", { Known: 60_000, Away: 0, Kept: { "other.example:7991": 60_000 }, Unreached: {} }, '"Awaits":[]'],
  ["handover", { Kept: {}, Unreached: { "other.example:7991": 60_000 } }, '"IsBehind":false'],
  ["handover", { Owner: "other.example:7991", IsBack: false }, '"Awaits":[]']
]

/** Since 0.3.0, a node also checks the fence of an `add`: a load makes the version of a tag by it. */
const fencedAdd = (dialect: OwnDialect): ReadonlyArray<Route> => [
  ["add", entry(dialect, "d", { Fence: "broken" }), "NOT_STORED"],
  ["get", entry(dialect, "d"), "CACHE_MISS"],
  ["add", entry(dialect, "d", { Fence: "" }), '"Message":"STORED"']
]

/** Since 0.4.0, a node tells each client which ring the others use, and a client says that it renews tag versions. */
const ringsAndRenewals: ReadonlyArray<Route> = [
  ["ping", { Replaces: true, Fence: "", Ring: "40 3 9f0c11aa" }, '"Ring":"40 3 9f0c11aa"'],
  ["ring", { Ring: "" }, '"Ring":"40 3 9f0c11aa"'],
  ["ring", { Ring: "1 3 9f0c11aa" }, '"Ring":"40 3 9f0c11aa"'],
  ["ring", { Ring: "40 4 5e", Was: "40 3 9f0c11aa" }, '"Ring":"40 4 5e"'],
  ["handover", { Written: ["\u0001tag:a"], Renews: true }, '"IsBehind":false']
]

/** Since 0.5.0, a node passes on that a client has found another node behind its name. */
const namesakes: ReadonlyArray<Route> = [
  ["ping", { Replaces: true, Namesake: true }, '"Namesake":true'],
  ["ping", { Replaces: true, Namesake: false }, '"Namesake":true']
]

/**
 * A node stands in for an owner until that returns. The owner's address is only a name to it. A node for production
 * is not asked, because its first term is the time of its start instead of 0.
 */
const standingIn = (dialect: OwnDialect): ReadonlyArray<Route> => {
  const owner = "owner.example:7991"
  const request = entry(dialect, "c", { Fence: "", Absent: `${owner} 0` })
  return [
    ["put", request, stored[dialect]],
    ["handover", { Owner: owner, IsBack: true }, '"Written":["c"]'],
    ["get", request, `{"Returned":"${owner} `],
    ["handover", { Told: owner, Id: 1 }, '"IsBehind":false']
  ]
}

/** The confirmation that a consistent near cache asks for, since 0.7.0. */
const confirming: ReadonlyArray<Route> = ['"Next":"', '"More":false', '"Owed":[]', '"Keys":null'].map((part) => [
  "ping",
  { Writes: null, After: "" },
  part
])

/** Since 0.8.0, a node names its incarnation, and a client says for which one it has collected the hints. */
const incarnations: ReadonlyArray<Route> = [
  ["handover", { Away: 0 }, '"Incarnation":"'],
  ["handover", { Known: 60_000, Incarnation: "other", Kept: {}, Unreached: {} }, '"IsBehind":false'],
  ["handover", { Incarnation: "other", Kept: {}, Unreached: {} }, '"IsBehind":false']
]

const health: Route = ["health", "GET", '{"Status":"OK"}']

/** Since 0.10.0, a node for development has the pages for operators too. */
const operatorPages: ReadonlyArray<Route> = [
  health,
  ...["entries", "requests_total", "cache_misses_total"].map((name): Route => ["metrics", "GET", `\nghostdb_${name} `])
]

/** The routes of a node, in an order in which they can be asked. */
const nodes: Readonly<Record<Dialect, ReadonlyArray<Route>>> = {
  v1: [
    ["put", { Key: "a", Value: "1", TTL: -1 }, '"Value":"1"'],
    ["get", { Key: "a" }, '"Value":"1"'],
    ["add", { Key: "a", Value: "1", TTL: -1 }, '"Message":"NOT_STORED"'],
    ["delete", { Key: "a" }, '"Message":"REMOVED"'],
    ["flush", {}, '"Message":"FLUSH"'],
    ["ping", {}, ""],
    ["getSnitchMetrics", {}, '"Message":'],
    ["getWatchdogMetrics", {}, '"Message":'],
    ...added("v1"),
    ...standingIn("v1"),
    ...addedLater("v1"),
    ...fencedAdd("v1"),
    ...ringsAndRenewals,
    ...namesakes,
    ...confirming,
    ...incarnations,
    ...operatorPages
  ],
  v2: [
    ...gobj("v2", -1),
    ...added("v2"),
    ...standingIn("v2"),
    ...addedLater("v2"),
    ...fencedAdd("v2"),
    ...ringsAndRenewals,
    ...namesakes,
    ...confirming,
    ...incarnations,
    ...operatorPages
  ],
  raft: [
    ...gobj("raft", "-1"),
    ["put", { Gobj: { Key: "b", Value: 1, TTL: "-1" } }, '"Message":"STORED"'],
    ["locate", { Key: "b" }, '"KeptFor":null'],
    ...operatorPages
  ]
}

/** The routes of the page, below its address. */
const page: ReadonlyArray<Route> = [
  ["", "GET", "<html"],
  ["events", "GET", "event: started\ndata: {"],
  ["ring", { add: "10.0.0.4", remove: "", replicas: "10" }, '"moves":'],
  // Since 0.3.0.
  ["ring", { add: "10.0.0.4", remove: "", replicas: "10" }, '"starved":'],
  ["put", { key: "a", value: '{"b":1}', ttl: "60" }, '"result":"STORED"'],
  ["lookup", { key: "a" }, '"found":true'],
  ["delete", { key: "a" }, '"result":"REMOVED"'],
  ["stores", {}, '"store":"user"'],
  // Since 0.4.0.
  ["ring", { add: "", remove: "", replicas: "" }, '"assumed":{"replicas":1,"source":"default"}'],
  // Since 0.5.0.
  ["lookup", { key: "user:7", namespace: "acme" }, '"state":"ended"'],
  ["expire", { tag: "users", namespace: "acme" }, '"result":"EXPIRED"'],
  ["clear", { store: "page", namespace: "" }, '"result":"CLEARED"'],
  ["stores", {}, '"missReasons":'],
  // This comes last, since the others need the entries.
  ["flush", {}, '"result":"FLUSHED"']
]

/** What dashboards and alerts ask for. */
const metrics = [
  ...["entries", "entry_bytes", "entry_bytes_limit", "sys_bytes", "connections", "refused_connections_total"],
  ...["refused_requests_total", "requests_total", "get_requests_total", "put_requests_total", "add_requests_total"],
  ...["delete_requests_total", "flush_requests_total", "cache_misses_total", "stored_total", "not_stored_total"],
  ...["removed_total", "not_found_total", "snapshot_timestamp_seconds", "snapshot_duration_seconds"],
  ...["failed_snapshots_total", "start_timestamp_seconds"],
  // Since 0.1.0-7e3bb5f.
  ...["evictions_total", "refused_tokens_total", "snapshot_bytes"]
]

/** The routes of a node with a token: some need none. */
const production: { readonly open: ReadonlyArray<Route>; readonly token: ReadonlyArray<Route> } = {
  open: [health],
  token: [
    ...gobj("v2", -1),
    ["ping", {}, "server: effect-ghostdb/"],
    ...metrics.map((name): Route => ["metrics", "GET", `\nghostdb_${name} `]),
    ["metrics", "GET", '\nghostdb_build_info{version="'],
    ["metrics", "GET", '\nghostdb_dropped_entries_total{reason="written_while_away"} '],
    ...added("v2"),
    ...addedLater("v2"),
    ...fencedAdd("v2"),
    ...ringsAndRenewals,
    ...namesakes,
    ...confirming,
    ...incarnations,
    // Since 0.5.0.
    ...["bytes", "maxBytes", "maxEntries", "evictions"].map((name): Route => ["ping", { Memory: true }, `"${name}":`])
  ]
}

/** The routes of a gateway with a token. */
const gateway: typeof production = {
  open: [health],
  token: [
    ...gobj("v2", -1),
    ["ping", { Replaces: true, Fence: "" }, '"Fence":"by key"'],
    ["handover", {}, '"IsBehind":false'],
    ["handover", { Keys: ["b"], IsExact: false }, '"Fences":["'],
    ["get", { Gobj: { Key: "b" }, Fence: "" }, '"Fence":"'],
    ["put", { Gobj: { Key: "b", Value: 1, TTL: -1 }, Fence: "broken" }, "NOT_STORED"],
    // Nodes in memory do not tell the gateway how long they keep an entry.
    ["locate", { Key: "b" }, "\n{}"],
    ["handover", { Unused: [["b", "broken"]] }, '"IsBehind":false'],
    ...counted("v2"),
    ["ping", { Replaces: true, Fence: "", Ring: "1 1 0" }, '"Fence":"by key"']
  ]
}

/** A command line, parts of what it prints, and the variables of its environment. */
type Output = readonly [line: string, parts: ReadonlyArray<string>, variables?: Readonly<Record<string, string>>]

const members = (...names: ReadonlyArray<string>) => names.map((name) => `"${name}":`)

/** What commands print about a node on which a program has left entries of its store `user`, and a report. */
const outputs: ReadonlyArray<Output> = [
  [
    "stores --json",
    [
      '"store":"user"',
      ...members("hits", "misses", "loads", "loadMillis", "savedMillis", "reloads", "unchanged"),
      ...members("processes", "conclusion", "hitRate")
    ]
  ],
  [
    "stores --prometheus",
    [
      "hits",
      "misses",
      "loads",
      "load_time",
      "time_saved",
      "load_time_seconds",
      "time_saved_seconds",
      "reloads",
      "unchanged"
    ].map((name) => `\nghostdb_client_store_${name}_total{store="user",process="`)
  ],
  [
    "get user:7 --explain --json",
    [
      ...['"found":true', '"kind":"value"', '"state":"ended"', '"tag":"users"', '"value":"Ann"'],
      ...members("key", "node", "replicated", "standsInFor", "server", "entries"),
      ...members("version", "ageMillis", "leftMillis", "tags", "endedBy", "at", "keepsStale")
    ]
  ],
  ["ring --json", ['"replicas":17'], { GHOSTDB_REPLICAS: "17" }],
  // Since 0.3.0.
  ["ring --json", ['"starved":[]']],
  // The complaint about the file shows that the command has looked for it.
  ["size", ["no-such-authority.pem"], { GHOSTDB_CA: "no-such-authority.pem" }],
  // Since 0.4.0.
  ["stores --json", members("audited", "outdated")],
  ["stores --prometheus", ["audited", "outdated"].map((name) => `\nghostdb_client_store_${name}_total{store="user",`)],
  ["get user:7 --namespace acme --explain --json", ['"value":"Bea"', '"tag":"users"']],
  ["delete user:7 --namespace acme --json", ['"REMOVED"']],
  ["get user:7 --namespace acme --json", ['"found":false']],
  // Since 0.5.0.
  ["stores --json", ['"absent":', ...members("getHits", "getMisses", "failedAudits", "missReasons", "notStored")]],
  [
    "stores --prometheus",
    ["failed_audits", "gets", "miss_reasons"].map((name) => `\nghostdb_client_store_${name}_total{store="user",`)
  ],
  ["expire users --namespace acme --json", ['"tags":[{', '"tag":"users"', '"result":"EXPIRED"']],
  ["clear page --json", ['"store":"page"', '"result":"CLEARED"']],
  ["ring user:7 --namespace acme --json", members("key", "owner", "next")],
  // Since 0.6.0.
  ["stores --prometheus", ['reason="invalidated"} 0\n', 'reason="overtaken"} 0\n']],
  ["get plan:1 --explain --json", ['"state":"fresh"']],
  ["expire outbox-table:plans --json", ['"tag":"outbox-table:plans"', '"result":"EXPIRED"']],
  ["get plan:1 --explain --json", ['"state":"ended"']],
  // Since 0.8.0.
  ["stores --json", members("unchangedAfterInvalidation")]
]

/** What is wrong with the answer, or undefined. Reads no more than it needs: a stream of events does not end. */
const ask = async (url: string, [, request, answer]: Route, token?: string): Promise<string | undefined> => {
  const headers = {
    ...(request === "GET" ? {} : { "content-type": "application/json" }),
    ...(token === undefined ? {} : { authorization: `Bearer ${token}` })
  }
  const response = await fetch(
    url,
    request === "GET" ? { headers } : { method: "POST", headers, body: JSON.stringify(request) }
  )
  let text = [...response.headers].map(([name, value]) => `${name}: ${value}\n`).join("")
  for await (const chunk of response.body ?? []) {
    text += Buffer.from(chunk).toString("utf8")
    if (text.includes(answer)) break
  }
  const isAnswer = response.ok && text.includes(answer)
  return isAnswer ? undefined : `${response.status}, without ${answer}: ${text.slice(0, 200)}`
}

/** The routes that a server at this address does not answer as before. */
const unanswered = (server: string, address: string, routes: ReadonlyArray<Route>, token?: string) =>
  Effect.map(
    Effect.forEach(routes, (route) =>
      Effect.map(
        Effect.promise(() => ask(`${address}${route[0]}`, route, token)),
        (reason): ReadonlyArray<Missing> =>
          reason === undefined ? [] : [{ name: `/${route[0]} of ${server}`, reason }]
      )
    ),
    (missing) => missing.flat()
  )

const unansweredByNode = (dialect: Dialect, routes: ReadonlyArray<Route>) =>
  Effect.flatMap(NodeServer.make({ dialect, port: 0 }), ({ address }) =>
    unanswered(`a ${dialect} node`, `http://${address}/`, routes)
  )

/** Builds the command. Gives its program. */
const build: Effect.Effect<string, never, Scope.Scope> = Effect.gen(function* () {
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(root, "build", "command-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  execFileSync(process.execPath, [join(root, "src/build/command.ts"), folder])
  return join(folder, "main.js")
})

/** Starts the command. Gives the first line that it prints. */
const start = (main: string, args: ReadonlyArray<string>, env = {}): Effect.Effect<string, never, Scope.Scope> =>
  Effect.gen(function* () {
    const child = yield* Effect.acquireRelease(
      Effect.sync(() =>
        spawn(process.execPath, [main, ...args], {
          // `serve` writes its nodes file there.
          cwd: dirname(main),
          stdio: ["ignore", "pipe", "ignore"],
          env: { ...process.env, ...env }
        })
      ),
      (child) =>
        Effect.callback<void>((resume) => {
          child.once("exit", () => resume(Effect.void))
          if (!child.kill()) resume(Effect.void)
        })
    )
    return yield* Effect.callback<string>((resume) => {
      const lines = createInterface({ input: child.stdout })
      lines.once("line", (line) => resume(Effect.succeed(line))).once("close", () => resume(Effect.succeed("")))
    })
  })

/**
 * Starts a node, and gives its address. A program has left two entries with an expired tag there, one of them a
 * tenant's, an entry of a clearable store, one with the tag of a declared table's `where`, one that was invalidated
 * in vain, and a report.
 */
const usedNode = Effect.gen(function* () {
  const { address } = yield* NodeServer.make({ port: 0 })
  const users = GhostDB.forSchema(Schema.String, { prefix: "user:", expiry: "exact", tags: ["users"] })
  const client = Client.layer({ nodes: [address], attemptTimeout: "1 minute", deadline: "2 minutes" })
  yield* Effect.gen(function* () {
    yield* GhostDB.withoutNamespace(users.getOrElse("7", Effect.succeed("Ann")))
    yield* GhostDB.withNamespace(users.getOrElse("7", Effect.succeed("Bea")), "acme")
    yield* GhostDB.expireTags(["users"])
    yield* GhostDB.store("page", Schema.String, { ttl: "1 hour", clearable: true }).put("home", "Welcome")
    yield* GhostDB.store("plan", Schema.String, { ttl: "1 hour", tags: ["outbox-table:plans/"] }).put("1", "Free")
    const votes = GhostDB.forSchema(Schema.Number, {
      prefix: "vote:",
      expiry: "exact",
      tags: ["votes"],
      namespace: "optional"
    })
    const vote = votes.getOrElse("1", Effect.succeed(1))
    yield* Effect.all([vote, GhostDB.expireTags(["votes"]), vote])
    const isReported = Effect.map(Effect.flatMap(GhostDB, Reports.read), (reports) => reports.length > 0)
    yield* isReported.pipe(
      Effect.repeat({ until: (is) => is, schedule: Schedule.spaced("20 millis") }),
      Effect.timeoutOption("30 seconds"),
      // The first layer reports soon. The second makes each report last for hours instead of a minute.
      Effect.provide([Stats.layer({ interval: "20 millis" }), Stats.layer({ interval: "1 hour" })])
    )
  }).pipe(Effect.provide(Layer.provide(client, SocketTransport.layer)))
  return address
})

/** The commands that no longer print what they did. */
const unprinted = (main: string, outputs: ReadonlyArray<Output>) =>
  Effect.gen(function* () {
    const connection = ["--nodes", yield* usedNode, "--timeout", "1m"]
    const missing: Array<Missing> = []
    for (const [line, parts, variables = {}] of outputs) {
      const text = yield* Effect.callback<string>((resume) => {
        const args = [main, ...line.split(" "), ...connection]
        const env = { ...process.env, ...variables }
        execFile(process.execPath, args, { env }, (_, stdout, stderr) => resume(Effect.succeed(stdout + stderr)))
      })
      const lost = parts.filter((part) => !text.includes(part))
      const name = [...Object.keys(variables), "ghostdb", line].join(" ")
      if (lost.length > 0) missing.push({ name, reason: `without ${lost.join(", ")}: ${text.slice(0, 400)}` })
    }
    return missing
  })

/** Operators import the dashboard from its place beside the command. */
const missingDashboard = (main: string): ReadonlyArray<Missing> =>
  existsSync(join(dirname(main), "grafana-dashboard.json"))
    ? []
    : [{ name: "dist/cli/grafana-dashboard.json", reason: "the build does not write it" }]

const unansweredByPage = (main: string, routes: ReadonlyArray<Route>) =>
  Effect.gen(function* () {
    const address = yield* usedNode
    return yield* unanswered("ghostdb ui", yield* start(main, ["ui", "--write", "--nodes", address]), routes)
  })

const token = "s3cret"

/** The variables by which a command gets the token of a node. */
const logins: ReadonlyArray<Readonly<Record<string, string>>> = [
  { GHOSTDB_HEADERS: `Authorization: Bearer ${token}` },
  // Since 0.10.0.
  { GHOSTDB_TOKEN: token },
  { GHOSTDB_TOKEN: "another", GHOSTDB_HEADERS: `Authorization: Bearer ${token}` }
]

const unansweredByPlainServe = (main: string) =>
  Effect.gen(function* () {
    const line = yield* start(main, ["serve", "--nodes", "1", "--port", "0", "--json"])
    const { nodes }: { readonly nodes: readonly [string] } = JSON.parse(line)
    return yield* unanswered("plain ghostdb serve", `http://${nodes[0]}/`, operatorPages)
  })

const unansweredByProduction = (main: string, { open, token: needToken }: typeof production) =>
  Effect.gen(function* () {
    const data = yield* Effect.acquireRelease(
      Effect.sync(() => mkdtempSync(join(root, "build", "data-"))),
      (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
    )
    const options = ["--nodes", "1", "--port", "0", "--json", "--data", data, "--snapshot-interval", "50ms"]
    const line = yield* start(main, ["serve", ...options], { GHOSTDB_TOKEN: token })
    const { nodes }: { readonly nodes: readonly [string] } = JSON.parse(line)
    const address = `http://${nodes[0]}/`
    // It tells about snapshots once there is one.
    const written: Route = ["metrics", "GET", "ghostdb_snapshot_timestamp_seconds"]
    yield* Effect.promise(() => ask(`${address}metrics`, written, token)).pipe(
      Effect.repeat({ until: (problem) => problem === undefined, schedule: Schedule.spaced("20 millis") }),
      Effect.timeoutOption("30 seconds")
    )
    const unused = yield* Effect.forEach(logins, (login) => {
      const variables = { GHOSTDB_NODES: nodes[0], ...login }
      const name = Object.keys(variables).join(" and ")
      return Effect.map(start(main, ["size", "--json"], variables), (found) =>
        found.includes(nodes[0]) ? [] : [{ name, reason: `a command does not use them: ${found}` }]
      )
    })
    return [
      ...unused.flat(),
      ...(yield* unanswered("a node for production", address, open)),
      ...(yield* unanswered("a node for production", address, needToken, token))
    ]
  })

/** Since 0.5.0, the commands work on Redis, whose password and prefix may be in the environment. */
const unusedOnRedis = (main: string) =>
  Effect.gen(function* () {
    if (!isInstalled) return []
    const { client, port } = yield* Effect.flatMap(freePort, startRedis)
    yield* Effect.promise(() => client.set("shop:a", "7").then(() => client.config("SET", "requirepass", token)))
    const variables = { GHOSTDB_NODES: `redis://127.0.0.1:${port}`, GHOSTDB_PASSWORD: token, GHOSTDB_PREFIX: "shop:" }
    const found = yield* start(main, ["get", "a", "--timeout", "1m"], variables)
    const name = `${Object.keys(variables).join(", ")} on Redis`
    return found === "7" ? [] : [{ name, reason: `a command does not use them: ${found}` }]
  })

const unansweredByGateway = ({ open, token: needToken }: typeof gateway) =>
  Effect.gen(function* () {
    const { address } = yield* Gateway.make({ token })
    return [
      ...(yield* unanswered("a gateway", `http://${address}/`, open)),
      ...(yield* unanswered("a gateway", `http://${address}/`, needToken, token))
    ]
  }).pipe(Effect.provide(GhostDBTest))

/** The requests that the current servers do not answer as before. */
export const unansweredRoutes: Effect.Effect<ReadonlyArray<Missing>, unknown> = Effect.flatMap(build, (main) =>
  Effect.all([
    unansweredByNode("v1", nodes.v1),
    unansweredByNode("v2", nodes.v2),
    unansweredByNode("raft", nodes.raft),
    unansweredByPage(main, page),
    unansweredByPlainServe(main),
    unansweredByProduction(main, production),
    unansweredByGateway(gateway),
    unprinted(main, outputs),
    unusedOnRedis(main),
    Effect.sync(() => missingDashboard(main))
  ])
).pipe(
  Effect.scoped,
  Effect.map((missing) => missing.flat())
)
