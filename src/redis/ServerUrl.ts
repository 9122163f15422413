/** What the URL of a server says. */

import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"

export interface ServerUrl {
  readonly host: string
  readonly port: number
  readonly db: number
  readonly isEncrypted: boolean
  readonly username: string | undefined
  readonly password: string | undefined
  /** The parameter that `ioredis` would put before each key. */
  readonly keyPrefix: string | undefined
  /** Whether the URL has query parameters that are ignored, apart from `keyPrefix`. */
  readonly hasIgnoredParameters: boolean
}

export const expected = 'url must name a server, as "redis://localhost:6379" or "rediss://cache.example"'
const unescaped =
  "the user or the password in url has a character that must be escaped, as %25 for %: or use the option password"

/** Gives undefined if a `%` does not begin a valid escape. */
const decode = (text: string): string | undefined => {
  try {
    return decodeURIComponent(text)
  } catch {
    return undefined
  }
}

/** Reads a URL, or says in one line what is wrong with it, without showing any of it: it may hold a password. */
export const parse = (url: unknown): Result.Result<ServerUrl, string> => {
  const text = Redacted.isRedacted(url) ? Redacted.value(url) : url
  if (typeof text !== "string" || !URL.canParse(text)) return Result.fail(expected)
  const { hash, hostname, password, pathname, port, protocol, search, searchParams, username } = new URL(text)
  // An unescaped "?" or "#" in a password would begin the query or the fragment, and cut the password short.
  if (`${search}${hash}`.includes("@")) return Result.fail(unescaped)
  const [, path] = /^\/?(\d*)$/.exec(pathname) ?? []
  const db = path === "" ? (searchParams.get("db") ?? "") : path
  if (!["redis:", "rediss:"].includes(protocol) || hostname === "" || db === undefined || /\D/.test(db)) {
    return Result.fail(expected)
  }
  const [user, secret] = [decode(username), decode(password)]
  if (user === undefined || secret === undefined) return Result.fail(unescaped)
  return Result.succeed({
    host: hostname.replace(/^\[|\]$/g, ""),
    port: port === "" ? 6379 : Number(port),
    db: Number(db),
    isEncrypted: protocol === "rediss:",
    username: user === "" ? undefined : user,
    password: secret === "" ? undefined : secret,
    keyPrefix: searchParams.get("keyPrefix") ?? undefined,
    hasIgnoredParameters: [...searchParams].some(([name, value]) =>
      name === "db" ? value !== db : name !== "keyPrefix"
    )
  })
}
