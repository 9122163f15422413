/** Validates, parses and normalizes the address of a node: a host with an optional port. */

/**
 * A host and a port to connect to. `host` has no brackets.
 *
 * @category models
 * @since 0.1.0
 */
export interface Endpoint {
  readonly host: string
  readonly port: number
}

const octet = "(?:25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)"

const ipv4 = new RegExp(`^${octet}(?:\\.${octet}){3}$`)

const label = /^(?!-)[\w-]{1,63}(?<!-)$/

/** For URL parsers and resolvers, a name that ends in a number is an IPv4 address. */
const endsInNumber = /(?:^|\.)(?:\d+|0[xX][\da-fA-F]*)\.?$/

const isIPv6 = (text: string): boolean => {
  try {
    return /^[\da-f:.]+$/i.test(text) && new URL(`http://[${text}]`).hostname !== ""
  } catch {
    return false
  }
}

const codeOf = (character: string): string =>
  `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`

/**
 * Matches an invisible character, such as web pages, chats and word processors put into text: controls, blanks other
 * than a space and a tab, marks of direction, joiners, soft hyphens, fillers.
 */
const invisible = /(?![ \t])[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]/u

/** Matches characters which show that a text was not UTF-8: it was in another encoding, or binary. */
const undecoded = /[\0\ufffd]/

const hostProblem = (host: string): string | undefined => {
  if (host === "") return "the host is missing"
  if (endsInNumber.test(host)) return ipv4.test(host) ? undefined : "not an IPv4 address, although it ends in a number"
  const name = host.endsWith(".") ? host.slice(0, -1) : host
  if (name.length > 253) return "a host name has at most 253 characters"
  if (name.split(".").every((part) => label.test(part))) return undefined
  const foreign = /[^\0-\x7f]/u.exec(name)?.[0]
  return foreign === undefined
    ? "not a host name: it is made of letters, digits, hyphens and underscores in labels of 1 to 63, separated by dots"
    : `not a host name: ${foreign} (${codeOf(foreign)}) is not an ASCII letter, digit or hyphen`
}

const portProblem = (port: string | undefined): string | undefined =>
  port === undefined || (/^[1-9]\d{0,4}$/.test(port) && Number(port) <= 65535)
    ? undefined
    : "a port is a whole number from 1 to 65535"

/** Whether a text is the URL of Redis or Valkey, in any of the schemes that their clients know. */
export const isRedisUrl = (text: string): boolean => /^["'\s]*(?:redis|valkey)s?(?:[+-]\w+)?:\/\//i.test(text)

export const ofRedis =
  "this is the URL of Redis, not of a node: a program needs Redis.layer({ url }), and the command --store redis://…"

const textAfterPort = "an address ends with its port, and takes no weight"

/** A short description of the problem of an address; undefined if it is valid. */
export const addressProblem = (address: string): string | undefined => {
  if (undecoded.test(address)) return "not UTF-8 text: save it as UTF-8"
  const unseen = invisible.exec(address)?.[0]
  if (unseen !== undefined) return `an invisible character, ${codeOf(unseen)}, is in it: type the address anew`
  if (isRedisUrl(address)) return ofRedis
  if (/^(?:;|\/\/|--)|\s(?:\/\/|--)\s|\s;/.test(address)) return "a comment begins with #"
  if (/[\s,;]/.test(address)) return "one address a line"
  if (/[/@?]/.test(address)) return "an address is a host or host:port, without a scheme, a user or a path"
  const inBrackets = /^\[([^[\]]*)\](?::(.*))?$/.exec(address)
  if (inBrackets !== null) {
    const [, host = "", port] = inBrackets
    if (!isIPv6(host)) return "not an IPv6 address"
    return /^\d+:/.test(port ?? "") ? textAfterPort : portProblem(port)
  }
  if (/[[\]]/.test(address)) return "an IPv6 address is written [address] or [address]:port"
  const [host = "", port, more] = address.split(":")
  if (more === undefined) return hostProblem(host) ?? portProblem(port)
  // An IPv6 address with so few colons has two in a row.
  return /^[^:]+(?::[^:]+){2,3}$/.test(address)
    ? textAfterPort
    : "an IPv6 address goes in brackets, as in [::1] or [::1]:7991"
}

/**
 * The host and the port of an address, `defaultPort` if the address has none. The address must be valid, which means
 * that `NodesFile.parse` or `NodesFile.validate` has accepted it.
 *
 * @category reading
 * @since 0.1.0
 */
export const parseAddress = (address: string, defaultPort: number): Endpoint => {
  const colon = address.lastIndexOf(":")
  const hasPort = colon > address.lastIndexOf("]")
  const host = hasPort ? address.slice(0, colon) : address
  return {
    host: host.startsWith("[") ? host.slice(1, -1) : host,
    port: hasPort ? Number(address.slice(colon + 1)) : defaultPort
  }
}

export const format = (host: string, port: number): string => `${host.includes(":") ? `[${host}]` : host}:${port}`

/**
 * Normalizes an address, so that all spellings of one server are equal: letter case, an omitted port, a final dot and
 * the notation of an IPv6 address make no difference. The address must be valid.
 */
export const serverOf = (address: string, defaultPort: number): string => {
  const { host, port } = parseAddress(address, defaultPort)
  if (!host.includes(":")) return format(host.toLowerCase().replace(/\.$/, ""), port)
  const { hostname } = new URL(`http://[${host}]`)
  const mapped = /^\[::ffff:([\da-f]+):([\da-f]+)\]$/.exec(hostname)
  if (mapped === null) return `${hostname}:${port}`
  const octets = mapped.slice(1).flatMap((group) => [Number.parseInt(group, 16) >> 8, Number.parseInt(group, 16) & 255])
  return format(octets.join("."), port)
}
