/** The options of the client and their defaults. */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import { Dialect } from "./Dialect.ts"
import type { NodeFailure } from "./GhostDBError.ts"
import { maxReplicas } from "./NodeList.ts"
import * as RequestHeaders from "./RequestHeaders.ts"
import { escaped, illegal, kindOf, shown } from "./shown.ts"
import { type DurationLike, parseDuration, type ShortText } from "./Ttl.ts"

/**
 * The TLS settings of the socket transport, used if `protocol` is `"https"`. Other transports leave TLS to the
 * platform. Certificates and keys are PEM texts, not file names. A text may be in one line, as in an environment
 * variable, with its line feeds spelt `\n`. A text that cannot be used is a defect of the layer.
 *
 * @category options
 * @since 0.1.0
 */
export interface TlsOptions {
  /** Certificate authorities to trust instead of the system's. */
  readonly ca?: string | ReadonlyArray<string> | undefined
  /** The client's certificate, for servers that ask for one. */
  readonly cert?: string | undefined
  /** The private key of `cert`. */
  readonly key?: Redacted.Redacted<string> | undefined
  /** The name that the server's certificate must hold. Default: the node's host. */
  readonly servername?: string | undefined
  /** Whether to refuse a server whose certificate cannot be verified. Default `true`. */
  readonly rejectUnauthorized?: boolean | undefined
}

/**
 * The options of a client, all optional. Sizes are in bytes; a duration is a `Duration` or its text, such as `"5
 * seconds"`.
 *
 * @category options
 * @since 0.1.0
 */
export interface GhostDBOptions {
  /** The port of nodes whose address has none. Default 7991. */
  readonly port?: number | undefined
  /** Default `"http"`, or `"https"` if `tls` is set. */
  readonly protocol?: "http" | "https" | undefined
  /**
   * The number of points of a node on the ring, 1 or more. Must be the same for all clients of the cluster, so it is
   * best set in the nodes file, by a line such as `# ghostdb: replicas=500`. The option overrides that line. Default 1.
   */
  readonly replicas?: number | undefined
  /**
   * When to try the same node again after a failed attempt; its input is the failure. Consulted only once an attempt
   * has failed. It need not end, since a command that can fail over keeps a last part of its `deadline` for the next
   * node. Default: twice, after about 20 and 40 ms.
   */
  readonly retry?: Schedule.Schedule<unknown, NodeFailure> | undefined
  /**
   * When to ping dead nodes. The schedule starts anew whenever a node dies. Default: every second, with a jitter of a
   * fifth so that many clients do not return at once.
   */
  readonly revive?: Schedule.Schedule<unknown> | undefined
  /** How long one attempt on one node may take, connecting included. Default 1 second. */
  readonly attemptTimeout?: DurationLike | ShortText | undefined
  /** How long one command may take, all retries and failovers included. Default 5 seconds. */
  readonly deadline?: DurationLike | ShortText | undefined
  /**
   * A node is marked dead, even if it answers pings, after this many different commands in a row have failed on it with
   * a reset, a timeout or an unreadable reply, without a success between them. Default 3.
   */
  readonly failureThreshold?: number | undefined
  /**
   * The number of connections to each node, over sockets. Requests are pipelined, so that more than one seldom helps.
   * With more, an interrupted write can overtake the next, and leave its older value. Default 1.
   */
  readonly connections?: number | undefined
  /**
   * How long a connection may be unused before it is closed; the next command on the node makes a new one. Longer than
   * 0; `Duration.infinity` keeps connections open. Default 90 seconds: less than the limit of common firewalls and load
   * balancers, which drop connections without notice. `FetchTransport` and `HttpClientTransport` leave it to the
   * platform.
   */
  readonly idleTimeout?: DurationLike | ShortText | undefined
  /**
   * The most requests in flight on one connection, over sockets. Further requests wait in this client, in order, and
   * their `attemptTimeout` does not run meanwhile. Default 256: enough for 25,000 commands a second with a node that is
   * 10 ms away.
   */
  readonly pipelining?: number | undefined
  /**
   * What happens to the entries of a node that is back: `"keep"` leaves them, as the other SDKs do; `"flush"` empties
   * the node before it serves keys again, which only GhostDB's own Go servers need. Default `"keep"`.
   */
  readonly onRevival?: "keep" | "flush" | undefined
  /**
   * Whether `put` replaces an existing entry. GhostDB's Go servers keep the old entry beside the new one, and
   * drop both when the old one expires or is evicted, so the client sends a `delete` with each `put`. `false` omits the
   * `delete`, which suits programs that never put a key again before it has expired or was deleted. Nodes of this
   * package replace an entry in one request, unless `dialect` keeps the client from detecting them. Default `true`.
   */
  readonly overwrites?: boolean | undefined
  /** HTTP headers that are sent with every request, for instance to an authenticating proxy. Default: none. */
  readonly headers?: Readonly<Record<string, string | Redacted.Redacted<string>>> | undefined
  /** The TLS settings. They make `"https"` the default `protocol`. Default: the system's certificate authorities. */
  readonly tls?: TlsOptions | undefined
  /**
   * The size limit of a request. A larger one is not sent, and its command answers `NOT_STORED`. Default 4 MiB, which
   * is also the nodes' own limit. Raise it only for a server that takes more, such as Redis: a node refuses a larger
   * request, which then answers `NOT_STORED` too.
   */
  readonly maxRequestBytes?: number | undefined
  /** The size limit of a reply. A larger one is a failure. Default 64 MiB. */
  readonly maxReplyBytes?: number | undefined
  /**
   * The dialect of the nodes; `"auto"` finds it by a ping at a node's first use and at each revival. Default `"auto"`.
   */
  readonly dialect?: Dialect | "auto" | undefined
  /**
   * Which node answers a `get` in a raft cluster. `"leader"`: the leader, so that a client reads its own writes; while
   * there is none, a read waits for one, as writes do. `"leaderPreferred"`: the leader, or any live node while there is
   * none. `"any"`: any live node, by the ring, which spreads the load and may return a value of a moment ago. Default
   * `"leaderPreferred"`.
   */
  readonly readFrom?: "leaderPreferred" | "leader" | "any" | undefined
  /**
   * For how long the leader of a raft cluster is read without checking that it still leads, longer than 0. While there
   * are reads, it is checked in the background after half of that time. This bounds how long a replaced leader can
   * answer with old values. Default 2 seconds.
   */
  readonly leaderLease?: DurationLike | ShortText | undefined
  /**
   * Which node serves a dead node's keys. It does not apply to raft members, which all hold every key. Default
   * `"standIn"`.
   *
   * - `"standIn"`: the next live node of the ring, as with the other SDKs.
   * - `"whenDown"`: that node too, but only while the dead one refuses connections. One that is merely silent may serve
   *   other clients, so commands on its keys fail, and stores load without it. Since 0.3.0.
   * - `"none"`: no node; commands on these keys fail with a `NoMoreServers` that names their node, and an entry is
   *   never on another node than its own.
   */
  readonly failover?: "standIn" | "whenDown" | "none" | undefined
  /**
   * How often a `GhostDBLive` fetches the URL of its nodes, longer than 0. A nodes file is read as often, and also at
   * each file system event: some file systems send none. Default 30 seconds.
   */
  readonly pollInterval?: DurationLike | ShortText | undefined
  /**
   * For how long a `GhostDBLive` waits for a nodes file or URL that is not there when the program starts; meanwhile,
   * the log says so. `"0 seconds"` fails at once. With `failOpen`, the program does not wait: it starts without nodes.
   * Default 15 seconds.
   */
  readonly nodesTimeout?: DurationLike | ShortText | undefined
  /**
   * When to look again for the leader of a raft cluster while it has none. Default: every 100 ms, until the command's
   * deadline.
   */
  readonly election?: Schedule.Schedule<unknown> | undefined
  /** Whether commands are counted and timed, as Effect metrics. Default `true`. */
  readonly metrics?: boolean | undefined
  /**
   * When a command has a span: `"auto"` if a tracer is installed, `"always"`, or `"never"`. A span costs several times
   * as much as the command itself. Default `"auto"`.
   */
  readonly spans?: "auto" | "always" | "never" | undefined
  /** Whether spans contain the key, which may be personal data. They never contain values. Default `false`. */
  readonly keysInSpans?: boolean | undefined
  /**
   * Whether the log shows the text of keys and tags, which may be secrets, in place of a digest. Default `false`.
   *
   * @since 0.13.0
   */
  readonly keysInLogs?: boolean | undefined
  /**
   * Whether commands answer none, `NOT_STORED`, `NOT_FOUND` or `ERR_FLUSH` in an outage of the cache instead of failing
   * with `NoMoreServers`. Each outage is counted, and one a minute is logged. Default `false`.
   */
  readonly failOpen?: boolean | undefined
}

/**
 * {@link GhostDBOptions} with every default filled in and durations in milliseconds.
 *
 * @category models
 * @since 0.1.0
 */
export interface Settings {
  readonly port: number
  readonly protocol: "http" | "https"
  readonly replicas: number
  readonly retry: Schedule.Schedule<unknown, NodeFailure>
  readonly revive: Schedule.Schedule<unknown>
  readonly attemptTimeout: number
  readonly deadline: number
  readonly failureThreshold: number
  readonly connections: number
  /** May be infinite. */
  readonly idleTimeout: number
  readonly pipelining: number
  readonly onRevival: "keep" | "flush"
  readonly overwrites: boolean
  readonly headers: RequestHeaders.RequestHeaders
  readonly tls: TlsOptions
  readonly maxRequestBytes: number
  readonly maxReplyBytes: number
  readonly dialect: Dialect | "auto"
  readonly readFrom: "leaderPreferred" | "leader" | "any"
  readonly leaderLease: number
  readonly failover: "standIn" | "whenDown" | "none"
  readonly pollInterval: number
  readonly nodesTimeout: number
  readonly election: Schedule.Schedule<unknown>
  readonly metrics: boolean
  readonly spans: "auto" | "always" | "never"
  readonly keysInSpans: boolean
  readonly keysInLogs: boolean
  readonly failOpen: boolean
}

/**
 * The defaults.
 *
 * @category constants
 * @since 0.1.0
 */
export const defaults: Settings = {
  port: 7991,
  protocol: "http",
  replicas: 1,
  retry: Schedule.exponential("20 millis").pipe(Schedule.jittered, (self) => Schedule.max([self, Schedule.recurs(2)])),
  revive: Schedule.spaced("1 second").pipe(Schedule.jittered),
  attemptTimeout: 1000,
  deadline: 5000,
  failureThreshold: 3,
  connections: 1,
  idleTimeout: 90_000,
  pipelining: 256,
  onRevival: "keep",
  overwrites: true,
  headers: {},
  tls: {},
  maxRequestBytes: 4 * 1024 * 1024,
  maxReplyBytes: 64 * 1024 * 1024,
  dialect: "auto",
  readFrom: "leaderPreferred",
  leaderLease: 2000,
  failover: "standIn",
  pollInterval: 30_000,
  nodesTimeout: 15_000,
  election: Schedule.spaced("100 millis"),
  metrics: true,
  spans: "auto",
  keysInSpans: false,
  keysInLogs: false,
  failOpen: false
}

type Rule = readonly [
  expected: string,
  ok: (value: unknown) => boolean,
  names: ReadonlyArray<keyof Settings & keyof GhostDBOptions>
]

const isIntegerIn =
  (min: number, max = Number.MAX_SAFE_INTEGER) =>
  (value: unknown) =>
    typeof value === "number" && Number.isSafeInteger(value) && value >= min && value <= max
const longerThan0 = (value: unknown) => typeof value === "number" && value > 0
const isObject: (value: unknown) => boolean = Predicate.isObject

/** Names the member of `tls` that has the wrong type. It shows no value, since any of them may be the key. */
const tlsProblem = (tls: unknown): string | undefined => {
  if (!Predicate.isObject(tls)) return `tls must be an object, not ${kindOf(tls)}`
  const { ca = "", cert = "", key } = tls
  const authorities = Array.isArray(ca) ? ca.map((text, at) => [`ca[${at}]`, text]) : [["ca", ca]]
  const [wrong] = authorities.concat([["cert", cert]]).filter(([, text]) => typeof text !== "string")
  if (wrong !== undefined) return `tls.${wrong[0]} must be a string in PEM, not ${kindOf(wrong[1])}`
  return key === undefined || Redacted.isRedacted(key)
    ? undefined
    : `tls.key must be a Redacted, as Redacted.make(text), not ${kindOf(key)}`
}

// The rules that validate the options are mainly for untyped code. In typed code, the compiler checks most of them.
const oneOf = (name: keyof Settings & keyof GhostDBOptions, ...known: ReadonlyArray<unknown>): Rule => [
  `one of ${known.join(", ")}`,
  (value) => known.includes(value),
  [name]
]

const rules: ReadonlyArray<Rule> = [
  ["a whole number between 1 and 65535", isIntegerIn(1, 65535), ["port"]],
  [`a whole number between 1 and ${maxReplicas}`, isIntegerIn(1, maxReplicas), ["replicas"]],
  [
    "a whole number, 1 or more",
    isIntegerIn(1),
    ["failureThreshold", "connections", "pipelining", "maxRequestBytes", "maxReplyBytes"]
  ],
  [
    'a Duration or its text, as "5 seconds", longer than 0 and finite',
    (value) => longerThan0(value) && Number.isFinite(value),
    ["attemptTimeout", "deadline", "leaderLease", "pollInterval"]
  ],
  ['a Duration or its text, as "90 seconds", longer than 0', longerThan0, ["idleTimeout"]],
  [
    'a Duration or its text, as "15 seconds" or "0 seconds"',
    (value) => value === 0 || (longerThan0(value) && Number.isFinite(value)),
    ["nodesTimeout"]
  ],
  oneOf("protocol", "http", "https"),
  oneOf("onRevival", "keep", "flush"),
  oneOf("dialect", "auto", ...Dialect.literals),
  oneOf("readFrom", "leaderPreferred", "leader", "any"),
  oneOf("failover", "standIn", "whenDown", "none"),
  oneOf("spans", "auto", "always", "never"),
  [
    "true or false",
    (value) => typeof value === "boolean",
    ["failOpen", "metrics", "keysInSpans", "keysInLogs", "overwrites"]
  ],
  ["a Schedule", Schedule.isSchedule, ["retry", "revive", "election"]]
]

const durations = ["attemptTimeout", "deadline", "idleTimeout", "leaderLease", "pollInterval", "nodesTimeout"] as const

const millis = (input: DurationLike | ShortText): number => Option.getOrElse(parseDuration(input), () => Number.NaN)

/**
 * Fills in the defaults; a failure is one line that names an invalid option and the reason.
 *
 * @category functions
 * @since 0.1.0
 */
export const resolve = (options: GhostDBOptions): Result.Result<Settings, string> => {
  if (!isObject(options)) return Result.fail(`the options must be an object, not ${kindOf(options)}`)
  const definedOptions = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined))
  const inMillis = durations.flatMap((name) => {
    const value = options[name]
    return value === undefined ? [] : [[name, millis(value)]]
  })
  // The cast is safe because each option is checked below.
  const settings = { ...defaults, ...definedOptions, ...Object.fromEntries(inMillis) } as Settings
  const problem = tlsProblem(settings.tls)
  if (problem !== undefined) return Result.fail(problem)
  if (options.protocol === undefined && isTlsSet(settings.tls)) return resolve({ ...options, protocol: "https" })
  for (const [expected, ok, names] of rules) {
    for (const name of names) {
      if (ok(settings[name])) continue
      return Result.fail(`${name} must be ${expected}, not ${shown(options[name])}`)
    }
  }
  return Result.map(RequestHeaders.resolve(settings.headers), (headers) => ({ ...settings, headers }))
}

/**
 * {@link resolve}, with invalid options as a defect.
 *
 * @category functions
 * @since 0.1.0
 */
export const resolveOrDie = (options: GhostDBOptions): Effect.Effect<Settings> =>
  Effect.orDie(Effect.mapError(Effect.fromResult(resolve(options)), (problem) => illegal(problem)))

/**
 * Whether an option of TLS differs from its default.
 *
 * @internal
 */
export const isTlsSet = ({ rejectUnauthorized = true, ...texts }: TlsOptions): boolean =>
  !rejectUnauthorized || Object.values(texts).some((text) => text !== undefined)

/**
 * A warning that names the options that do not exist: untyped code may give some.
 *
 * @internal
 */
export const unknownOptions = (
  options: object,
  isKnown: (name: string) => boolean,
  example = 'attemptTimeout: "300ms"'
): ReadonlyArray<string> => {
  const unknown = Object.entries(options).flatMap(([name, value]) =>
    value === undefined || isKnown(name) ? [] : [name]
  )
  return unknown.length === 0
    ? []
    : [`GhostDB ignores unknown options: ${unknown.map(escaped).join(", ")}; a known one is, for instance, ${example}`]
}

const tlsNames: { readonly [Name in keyof TlsOptions]-?: true } = {
  ca: true,
  cert: true,
  key: true,
  servername: true,
  rejectUnauthorized: true
}

/**
 * A warning that names the members of `tls` that are not handed to Node.js, such as `minVersion`.
 *
 * @internal
 */
export const unknownTlsOptions = (tls: TlsOptions = {}): ReadonlyArray<string> =>
  unknownOptions(
    Object.fromEntries(Object.entries(tls).map(([name, value]) => [`tls.${name}`, value])),
    (name) => Object.hasOwn(tlsNames, name.slice("tls.".length)),
    "tls.servername"
  )

/**
 * Warnings about the options that have no effect: `tls` with `protocol: "http"`, and names that no option has, in
 * untyped code.
 *
 * @internal
 */
export const warnings = (options: GhostDBOptions): ReadonlyArray<string> => {
  const isKnown = (name: string) => name === "nodes" || name === "changes" || Object.hasOwn(defaults, name)
  return [
    ...unknownOptions(options, isKnown),
    ...(options.tls !== undefined && isTlsSet(options.tls) && options.protocol === "http"
      ? ['GhostDB ignores the option tls, and sends without encryption: set protocol: "https" to encrypt']
      : unknownTlsOptions(options.tls))
  ]
}
