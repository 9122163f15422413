/** The requests that clients and operators' tools send to a node or a gateway. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import type { Dialect } from "effect-ghostdb"

/** A path with the body that is posted there, or `"GET"`, and a part of the answer or its headers. */
export type Route = readonly [path: string, request: object | "GET", answer: string]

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

/** What nodes add to GhostDB's protocol: fences, the list of writes, and the handover. */
const added = (dialect: OwnDialect): ReadonlyArray<Route> => [
  ["handover", {}, '"Incarnation":"'],
  ["handover", { Known: 0, Kept: { "other.example:7991": 60_000 } }, '"IsBehind":false'],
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

/** What clients tell a node about the others, so that it knows whose hints to await. */
const awaiting: ReadonlyArray<Route> = [
  ["handover", { Away: 0 }, '"Awaits":[]'],
  ["handover", { Known: 60_000, Away: 0, Kept: { "other.example:7991": 60_000 }, Unreached: {} }, '"Awaits":[]'],
  ["handover", { Kept: {}, Unreached: { "other.example:7991": 60_000 } }, '"IsBehind":false'],
  ["handover", { Owner: "other.example:7991", IsBack: false }, '"Awaits":[]']
]

/** A node also checks the fence of an `add`: a load makes the version of a tag by it. */
const fencedAdd = (dialect: OwnDialect): ReadonlyArray<Route> => [
  ["add", entry(dialect, "d", { Fence: "broken" }), "NOT_STORED"],
  ["get", entry(dialect, "d"), "CACHE_MISS"],
  ["add", entry(dialect, "d", { Fence: "" }), '"Message":"STORED"']
]

/** A node tells each client which ring the others use, and a client says that it renews tag versions. */
const ringsAndRenewals: ReadonlyArray<Route> = [
  ["ping", { Replaces: true, Fence: "", Ring: "40 3 9f0c11aa" }, '"Ring":"40 3 9f0c11aa"'],
  ["ring", { Ring: "" }, '"Ring":"40 3 9f0c11aa"'],
  ["ring", { Ring: "1 3 9f0c11aa" }, '"Ring":"40 3 9f0c11aa"'],
  ["ring", { Ring: "40 4 5e", Was: "40 3 9f0c11aa" }, '"Ring":"40 4 5e"'],
  ["handover", { Written: ["\u0001tag:a"], Renews: true }, '"IsBehind":false']
]

/** A node passes on that a client has found another node behind its name. */
const sharedNames: ReadonlyArray<Route> = [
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

/** The confirmation that a consistent near cache asks for. */
const confirming: ReadonlyArray<Route> = ['"Next":"', '"More":false', '"Owed":[]', '"Keys":null'].map((part) => [
  "ping",
  { Writes: null, After: "" },
  part
])

/** A node names its incarnation, and a client says for which one it has collected the hints. */
const incarnations: ReadonlyArray<Route> = [
  ["handover", { Away: 0 }, '"Incarnation":"'],
  ["handover", { Known: 60_000, Incarnation: "other", Kept: {}, Unreached: {} }, '"IsBehind":false'],
  ["handover", { Incarnation: "other", Kept: {}, Unreached: {} }, '"IsBehind":false']
]

const health: Route = ["health", "GET", '{"Status":"OK"}']

/** The pages for operators, which a node for development has too. */
export const operatorPages: ReadonlyArray<Route> = [
  health,
  ...["entries", "requests_total", "cache_misses_total"].map((name): Route => ["metrics", "GET", `\nghostdb_${name} `])
]

/** The routes of a node, in an order in which they can be asked. */
export const nodes: Readonly<Record<Dialect, ReadonlyArray<Route>>> = {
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
    ...counted("v1"),
    ...awaiting,
    ...fencedAdd("v1"),
    ...ringsAndRenewals,
    ...sharedNames,
    ...confirming,
    ...incarnations,
    ...operatorPages
  ],
  v2: [
    ...gobj("v2", -1),
    ...added("v2"),
    ...standingIn("v2"),
    ...counted("v2"),
    ...awaiting,
    ...fencedAdd("v2"),
    ...ringsAndRenewals,
    ...sharedNames,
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

/** What dashboards and alerts ask for. */
const metrics = [
  ...["entries", "entry_bytes", "entry_bytes_limit", "sys_bytes", "connections", "refused_connections_total"],
  ...["refused_requests_total", "requests_total", "get_requests_total", "put_requests_total", "add_requests_total"],
  ...["delete_requests_total", "flush_requests_total", "cache_misses_total", "stored_total", "not_stored_total"],
  ...["removed_total", "not_found_total", "snapshot_timestamp_seconds", "snapshot_duration_seconds"],
  ...["failed_snapshots_total", "start_timestamp_seconds"],
  ...["evictions_total", "refused_tokens_total", "snapshot_bytes"]
]

/** The routes of a node with a token: some need none. */
export const production: { readonly open: ReadonlyArray<Route>; readonly token: ReadonlyArray<Route> } = {
  open: [health],
  token: [
    ...gobj("v2", -1),
    ["ping", {}, "server: effect-ghostdb/"],
    ...metrics.map((name): Route => ["metrics", "GET", `\nghostdb_${name} `]),
    ["metrics", "GET", '\nghostdb_build_info{version="'],
    ["metrics", "GET", '\nghostdb_dropped_entries_total{reason="written_while_away"} '],
    ...added("v2"),
    ...counted("v2"),
    ...awaiting,
    ...fencedAdd("v2"),
    ...ringsAndRenewals,
    ...sharedNames,
    ...confirming,
    ...incarnations,
    ...["bytes", "maxBytes", "maxEntries", "evictions"].map((name): Route => ["ping", { Memory: true }, `"${name}":`])
  ]
}

/** The routes of a gateway with a token. */
export const gateway: typeof production = {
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

/** Asks the routes below a URL in their order. Reads no more of an answer than it needs: events do not end. */
export const expectAnswers = (url: string, routes: ReadonlyArray<Route>, token?: string): Effect.Effect<void> =>
  Effect.promise(async () => {
    const login = token === undefined ? {} : { authorization: `Bearer ${token}` }
    let Incarnation: string | undefined
    for (const [path, request, answer] of routes) {
      // A report on peers names the incarnation that the node has last told.
      const body = request !== "GET" && "Kept" in request ? { Incarnation, ...request } : request
      const response = await fetch(
        url + path,
        request === "GET"
          ? { headers: login }
          : { method: "POST", headers: { ...login, "content-type": "application/json" }, body: JSON.stringify(body) }
      )
      let text = [...response.headers].map(([name, value]) => `${name}: ${value}\n`).join("")
      for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        text += part
        if (text.includes(answer)) break
      }
      Incarnation = /"Incarnation":"(.*?)"/.exec(text)?.[1] ?? Incarnation
      const asked = `/${path} ${JSON.stringify(request)}`
      assert.isTrue(response.ok, `${asked}: ${response.status} ${text}`)
      assert.include(text, answer, asked)
    }
  })
