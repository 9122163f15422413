/** The scenarios, with the contenders that each compares. */
import type { ContenderName } from "./contenders.js"
import { type Load, personBytes } from "./load.js"

/** One comparison: the contenders take turns, round by round. */
export interface Scenario {
  /** Used by `--only`. */
  readonly name: string
  readonly title: string
  readonly contenders: ReadonlyArray<ContenderName>
  readonly command: Load["command"]
  readonly bytes: number
  readonly inFlight: number
  /** Keys per operation. Default 1. */
  readonly batch?: number
  readonly nodes: number
  /**
   * nginx with canned replies, a socket server with the same, the embedded node, a real server of version 2, or Redis.
   */
  readonly on: "nginx" | "canned" | "embedded" | "v2" | "redis"
  /** How often all contenders are restarted: two processes of the same program differ by a few percent. Default 1. */
  readonly generations?: number
}

const kib = 1024
const few: ReadonlyArray<ContenderName> = ["full", "plain", "undici", "undici-dispatch"]
const fewAndPeers: ReadonlyArray<ContenderName> = [...few, "ioredis", "memjs"]

const get40 = { command: "get", bytes: 40, inFlight: 64, nodes: 1, on: "nginx" } as const

const replying = {
  canned: "on a server that answers many requests in one write",
  nginx: "on a server that answers each request in a write of its own",
  v2: "on a real server of version 2"
}

/** The scenario with the most contenders. */
export const headline: Scenario = {
  ...get40,
  name: "get",
  title: "get, 40 B, 64 in flight",
  contenders: ["full", "codec", "plain", "undici", "undici-dispatch", "ioredis", "node-redis", "memjs"],
  generations: 3
}

/** What the servers are compared under: gets of 40 bytes by one client process. */
export const serverLoads = [
  {
    name: "server-32-deep",
    title: "32 gets at a time on each of 16 connections",
    contender: "counting",
    batch: 32,
    inFlight: 16
  },
  {
    name: "server-1-deep",
    title: "one get at a time on each of 16 connections",
    contender: "counting",
    batch: 1,
    inFlight: 16
  },
  { name: "server-64-gets", title: "effect-ghostdb, 64 gets in flight", contender: "full", batch: 1, inFlight: 64 },
  {
    name: "server-get-many",
    title: "effect-ghostdb, getMany of 1,000 keys",
    contender: "get-many",
    batch: 1000,
    inFlight: 1
  }
] as const satisfies ReadonlyArray<
  Pick<Load, "batch" | "inFlight"> & { contender: ContenderName; name: string; title: string }
>

export const scenarios: ReadonlyArray<Scenario> = [
  headline,
  {
    ...get40,
    name: "transports",
    title: "get, 40 B, 64 in flight: other ways to send",
    contenders: ["full", "full-dispatch", "full-httpclient", "undici", "undici-dispatch", "http-request"]
  },
  {
    ...get40,
    name: "fetch",
    title: "get, 40 B, 6 in flight: over fetch",
    contenders: ["full-fetch", "full-httpclient-fetch", "fetch", "fetch-same-options"],
    inFlight: 6
  },
  ...[1, 16, 256].map(
    (inFlight): Scenario => ({
      ...get40,
      name: `get-${inFlight}-in-flight`,
      title: `get, 40 B, ${inFlight} in flight`,
      contenders: fewAndPeers,
      inFlight
    })
  ),
  {
    ...get40,
    name: "put",
    title: "put, 40 B, 64 in flight",
    contenders: ["full", "codec", "plain", "undici", "undici-dispatch", "ioredis", "node-redis", "memjs"],
    command: "put"
  },
  ...(["get", "put"] as const).flatMap((command) =>
    [10, 100].map(
      (size): Scenario => ({
        ...get40,
        name: `${command}-${size}k`,
        title: `${command}, ${size} KiB, 64 in flight`,
        contenders: fewAndPeers,
        command,
        bytes: size * kib
      })
    )
  ),
  { ...get40, name: "5-nodes", title: "get, 40 B, 64 in flight, 5 nodes", contenders: few, nodes: 5 },
  {
    ...get40,
    name: "canned",
    title: `get, 40 B, 64 in flight, ${replying.canned}`,
    contenders: ["full", "full-one-queue", "codec", "plain", "plain-effect", "undici", "undici-dispatch", "ioredis"],
    on: "canned"
  },
  {
    ...get40,
    name: "canned-256",
    title: `get, 40 B, 256 in flight, ${replying.canned}`,
    contenders: ["full", "full-one-queue", "plain", "plain-effect", "ioredis"],
    inFlight: 256,
    on: "canned"
  },
  {
    ...get40,
    name: "embedded",
    title: "get, 40 B, 64 in flight, on the embedded node",
    contenders: few,
    on: "embedded"
  },
  {
    ...get40,
    name: "telemetry",
    title: "get, 40 B, 64 in flight: what metrics and tracing cost",
    contenders: ["full", "full-no-metrics", "full-no-spans", "full-traced"],
    generations: 5
  },
  ...(["canned", "nginx", "v2"] as const).flatMap((on) =>
    (["get", "put"] as const).map(
      (command): Scenario => ({
        ...get40,
        name: `${command === "get" ? "many" : "put-many"}${{ canned: "", nginx: "-on-nginx", v2: "-on-v2" }[on]}`,
        title: `${command}Many of 1,000 keys, 40 B, ${replying[on]}; ops are keys`,
        contenders: [
          "ioredis-pipeline",
          "get-many",
          "plain-pipeline",
          ...(command === "get" ? (["for-each"] as const) : []),
          ...(command === "put" && on === "v2" ? (["many-bare-puts"] as const) : [])
        ],
        command,
        inFlight: 1,
        batch: 1000,
        on
      })
    )
  ),
  {
    ...get40,
    name: "put-on-v2",
    title: `put, 40 B, 64 in flight, ${replying.v2}`,
    contenders: ["full-bare-puts", "full", "ioredis"],
    command: "put",
    on: "v2",
    generations: 3
  },
  ...[1, 10].map(
    (batch): Scenario => ({
      ...get40,
      name: `many-of-${batch}`,
      title: `getMany of ${batch} keys, 40 B, and get of one, one at a time; ops are keys`,
      contenders: ["get-alone", "get-many"],
      inFlight: 1,
      batch,
      on: "canned",
      generations: 3
    })
  ),
  {
    ...get40,
    name: "many-on-5-nodes",
    title: "getMany of 1,000 keys, 40 B, on 5 nodes and on one; ops are keys",
    contenders: ["get-many-on-one", "get-many"],
    inFlight: 1,
    batch: 1000,
    nodes: 5,
    on: "canned",
    generations: 5
  },
  {
    ...get40,
    name: "store-get-many",
    title: "getMany of 1,000 keys, a struct of five fields; ops are keys",
    contenders: ["get-many", "store-get-many"],
    bytes: personBytes,
    inFlight: 1,
    batch: 1000,
    on: "canned"
  },
  {
    ...get40,
    name: "cache-aside",
    title: "40 B, 64 in flight, all hits",
    contenders: ["full", "store", "get-or-else", "near-cache"]
  },
  ...(["get", "put"] as const).flatMap(
    (command): ReadonlyArray<Scenario> => [
      {
        ...get40,
        name: `redis-${command}`,
        title: `${command}, 40 B, 64 in flight, on Redis`,
        contenders: ["ioredis", "on-redis", ...(command === "get" ? (["get-or-else-on-redis"] as const) : [])],
        command,
        on: "redis",
        generations: 3
      },
      {
        ...get40,
        name: `redis-${command}-many`,
        title: `${command}Many of 1,000 keys, 40 B, on Redis; ops are keys`,
        contenders: ["ioredis-pipeline", "many-on-redis"],
        command,
        inFlight: 1,
        batch: 1000,
        on: "redis"
      }
    ]
  )
]
