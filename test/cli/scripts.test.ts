/** What scripts rely on: the members of the command's JSON, its metrics, its variables, and the routes of its servers. */
import { existsSync, mkdtempSync } from "node:fs"
import { dirname, join } from "node:path"
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { Client, GhostDB, NodeServer, SocketTransport, Stats } from "effect-ghostdb"
import * as StatsReports from "../../src/cache/stats/StatsReports.ts"
import { expectAnswers, operatorPages, production, type Route } from "../server/routes.ts"
import { until } from "../support/until.ts"
import { folder, live } from "./scene.ts"
import { build, runHere, type StartOptions, start } from "./support.ts"

let command: Awaited<ReturnType<typeof build>>
beforeAll(async () => {
  command = await build()
})
afterAll(() => command.remove())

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
  ["ring --json", ['"starved":[]']],
  // The complaint about the file shows that the command has looked for it.
  ["size", ["no-such-authority.pem"], { GHOSTDB_CA: "no-such-authority.pem" }],
  ["stores --json", members("audited", "outdated")],
  ["stores --prometheus", ["audited", "outdated"].map((name) => `\nghostdb_client_store_${name}_total{store="user",`)],
  ["get user:7 --namespace acme --explain --json", ['"value":"Bea"', '"tag":"users"']],
  ["delete user:7 --namespace acme --json", ['"REMOVED"']],
  ["get user:7 --namespace acme --json", ['"found":false']],
  ["stores --json", ['"absent":', ...members("getHits", "getMisses", "failedAudits", "missReasons", "notStored")]],
  [
    "stores --prometheus",
    ["failed_audits", "gets", "miss_reasons"].map((name) => `\nghostdb_client_store_${name}_total{store="user",`)
  ],
  ["expire users --namespace acme --json", ['"tags":[{', '"tag":"users"', '"result":"EXPIRED"']],
  ["clear page --json", ['"store":"page"', '"result":"CLEARED"']],
  ["ring user:7 --namespace acme --json", members("key", "owner", "next")],
  ["stores --prometheus", ['reason="invalidated"} 0\n', 'reason="overtaken"} 0\n']],
  ["get plan:1 --explain --json", ['"state":"fresh"']],
  ["expire outbox-table:plans --json", ['"tag":"outbox-table:plans"', '"result":"EXPIRED"']],
  ["get plan:1 --explain --json", ['"state":"ended"']],
  ["stores --json", members("unchangedAfterInvalidation")]
]

/** The routes of the page, below its address. */
const page: ReadonlyArray<Route> = [
  ["", "GET", "<html"],
  ["events", "GET", "event: started\ndata: {"],
  ["ring", { add: "10.0.0.4", remove: "", replicas: "10" }, '"moves":'],
  ["ring", { add: "10.0.0.4", remove: "", replicas: "10" }, '"starved":'],
  ["put", { key: "a", value: '{"b":1}', ttl: "60" }, '"result":"STORED"'],
  ["lookup", { key: "a" }, '"found":true'],
  ["delete", { key: "a" }, '"result":"REMOVED"'],
  ["stores", {}, '"store":"user"'],
  ["ring", { add: "", remove: "", replicas: "" }, '"assumed":{"replicas":1,"source":"default"}'],
  ["lookup", { key: "user:7", namespace: "acme" }, '"state":"ended"'],
  ["expire", { tag: "users", namespace: "acme" }, '"result":"EXPIRED"'],
  ["clear", { store: "page", namespace: "" }, '"result":"CLEARED"'],
  ["stores", {}, '"missReasons":'],
  // This comes last, since the others need the entries.
  ["flush", {}, '"result":"FLUSHED"']
]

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
    const isReported = Effect.map(Effect.flatMap(GhostDB, StatsReports.read), (reports) => reports.length > 0)
    yield* until("the report is stored", isReported).pipe(
      // The first layer reports soon. The second makes each report last for hours instead of a minute.
      Effect.provide([Stats.layer({ interval: "20 millis" }), Stats.layer({ interval: "1 hour" })])
    )
  }).pipe(Effect.provide(Layer.provide(client, SocketTransport.layer)))
  return address
})

/** Starts the built command, and gives the first line that it prints. */
const firstLine = Effect.fnUntraced(function* (args: ReadonlyArray<string>, options?: StartOptions) {
  const { stdout } = yield* start(process.execPath, [command.main, ...args], options)
  yield* until("the first line", () => stdout().includes("\n"))
  return stdout().slice(0, stdout().indexOf("\n"))
})

/** Starts `ghostdb serve` with one node in a folder of its own, and gives the node's address. */
const serve = Effect.fnUntraced(function* (args: ReadonlyArray<string>, env: Readonly<Record<string, string>> = {}) {
  const cwd = mkdtempSync(join(folder, "serve-"))
  const line = yield* firstLine(["serve", "--nodes", "1", "--port", "0", "--json", ...args], { cwd, env })
  const { nodes }: { readonly nodes: readonly [string] } = JSON.parse(line)
  return nodes[0]
})

const token = "s3cret"

/** The variables by which a command gets the token of a node. */
const logins: ReadonlyArray<Readonly<Record<string, string>>> = [
  { GHOSTDB_HEADERS: `Authorization: Bearer ${token}` },
  { GHOSTDB_TOKEN: token },
  { GHOSTDB_TOKEN: "another", GHOSTDB_HEADERS: `Authorization: Bearer ${token}` }
]

describe("what scripts rely on", () => {
  live("is in the output of the commands", () =>
    Effect.gen(function* () {
      const nodes = yield* usedNode
      for (const [line, parts, env = {}] of outputs) {
        const { stderr, stdout } = yield* runHere([...line.split(" "), "--timeout", "1m"], { nodes, env })
        for (const part of parts) assert.include(stdout + stderr, part, line)
      }
    })
  )

  live("is answered by ui", () =>
    Effect.gen(function* () {
      yield* expectAnswers(yield* firstLine(["ui", "--write", "--nodes", yield* usedNode]), page)
    })
  )

  live("is answered by a node for development", () =>
    Effect.flatMap(serve([]), (address) => expectAnswers(`http://${address}/`, operatorPages))
  )

  live("is answered by a node for production, whose token a command takes from the environment", () =>
    Effect.gen(function* () {
      const nodes = yield* serve(["--data", "data", "--snapshot-interval", "50ms"], { GHOSTDB_TOKEN: token })
      const url = `http://${nodes}/`
      const hasSnapshot = Effect.promise(async () => {
        const metrics = await fetch(`${url}metrics`, { headers: { authorization: `Bearer ${token}` } })
        return (await metrics.text()).includes("\nghostdb_snapshot_timestamp_seconds ")
      })
      yield* until("the first snapshot", hasSnapshot)
      for (const env of logins) {
        const { code, stderr } = yield* runHere(["size", "--timeout", "1m"], { nodes, env })
        assert.deepStrictEqual([code, stderr], [0, ""], Object.keys(env).join(" and "))
      }
      yield* expectAnswers(url, production.open)
      yield* expectAnswers(url, production.token, token)
    })
  )

  it("includes Grafana's dashboard beside the command", () => {
    assert.isTrue(existsSync(join(dirname(command.main), "grafana-dashboard.json")))
  })
})
