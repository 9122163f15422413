/** The options of the service on Redis. */
import * as Arr from "effect/Array"
import type * as Effect from "effect/Effect"
import type * as Redacted from "effect/Redacted"
import type { Cluster, Redis } from "ioredis"
import { type GhostDBOptions, isTlsSet, unknownOptions } from "../model/GhostDBConfig.js"
import * as ServerUrl from "./ServerUrl.js"

/** A text that may be a secret. */
export type Text = string | Redacted.Redacted<string>

/**
 * What gives a user or a password that changes, as the tokens of clouds do: an Effect, or a function, whose promise is
 * awaited. It is asked before each connection.
 *
 * @category options
 * @since 0.1.0
 */
export type Renewed = Effect.Effect<Text, unknown> | (() => Text | PromiseLike<Text>)

/**
 * Where the servers are, and options that are as in `GhostDBOptions`. `deadline` bounds each command; `attemptTimeout`
 * is how long one waits for a server that is away, after which commands fail at once.
 *
 * @category options
 * @since 0.1.0
 */
export interface RedisOptions
  extends Pick<
    GhostDBOptions,
    "attemptTimeout" | "deadline" | "maxRequestBytes" | "tls" | "metrics" | "spans" | "keysInSpans" | "failOpen"
  > {
  /**
   * `redis://host:6379/0`, or `rediss://` for TLS; user and password may be in it (`redis://user:password@host`), where
   * `%25` stands for `%`. Several for the first nodes of a Cluster, or for Sentinels.
   */
  readonly url?: string | Redacted.Redacted<string> | ReadonlyArray<string | Redacted.Redacted<string>> | undefined
  /** Whether the URLs are nodes of a Cluster. Default `false`. */
  readonly cluster?: boolean | undefined
  /** The name by which Sentinels know the servers; the URLs are the Sentinels' then. Default: there are none. */
  readonly sentinel?: string | undefined
  /** The user of the Sentinels, if it is not that of the servers. */
  readonly sentinelUsername?: string | undefined
  /** The password of the Sentinels. Default: if they ask for one, that of the URL or of the servers. */
  readonly sentinelPassword?: Redacted.Redacted<string> | undefined
  /**
   * Whether the Sentinels speak TLS. By default, that is found out by trial behind a `rediss://` URL, and assumed if
   * they have a password. Behind other URLs they do not.
   */
  readonly sentinelTls?: boolean | undefined
  /** The user, if it is not in the URL, or what gives it. */
  readonly username?: string | Renewed | undefined
  /** The password, if it is not in the URL, or what gives it before each connection. */
  readonly password?: Redacted.Redacted<string> | Renewed | undefined
  /**
   * A client of `ioredis` that the program already has, in place of a URL. The layer copies its settings, except for
   * timeouts and retries, and makes its own connections: a shared client would send commands after their deadline.
   */
  readonly client?: Redis | Cluster | undefined
  /**
   * Begins all keys, so that others can use the same database; `flush` and `nodeSize` are about these keys alone.
   * Default `"ghostdb:"`.
   */
  readonly prefix?: string | undefined
}

const known: { readonly [Name in keyof RedisOptions]-?: true } = {
  url: true,
  cluster: true,
  sentinel: true,
  sentinelUsername: true,
  sentinelPassword: true,
  sentinelTls: true,
  username: true,
  password: true,
  client: true,
  prefix: true,
  attemptTimeout: true,
  deadline: true,
  maxRequestBytes: true,
  tls: true,
  metrics: true,
  spans: true,
  keysInSpans: true,
  failOpen: true
}

export const defaultPrefix = "ghostdb:"

export const urlsOf = ({ url }: RedisOptions) => [url ?? []].flat().map(ServerUrl.parse)

/**
 * What has no effect: `tls` for a URL without it, parameters of a URL, and names that no option has, in untyped code.
 */
export const warnings = (options: RedisOptions): ReadonlyArray<string> => {
  const { sentinelTls, tls } = options
  const urls = Arr.getRights(urlsOf(options))
  const isPlain = sentinelTls !== true && urls.some(({ isEncrypted }) => !isEncrypted)
  return [
    ...unknownOptions(options, (name) => Object.hasOwn(known, name)),
    ...(isPlain && tls !== undefined && isTlsSet(tls)
      ? ["GhostDB ignores the option tls, and sends without encryption: begin the URL with rediss:// to encrypt"]
      : []),
    ...(urls.some(({ hasOthers }) => hasOthers)
      ? ["GhostDB ignores the parameters of the URL, except for db: there are options in their place"]
      : [])
  ]
}
