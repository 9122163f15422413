/** The source of a nodes file, a path or a URL: which of them it is, how it may be shown, and its text. */
import * as Result from "effect/Result"
import { isRedisUrl, ofRedis } from "../../core/model/NodeAddress.ts"
import { validate } from "./Parse.ts"

/** A URL without blanks and quotes around it: an environment file or a secret's file may keep them. */
export const bareUrl = (source: string): string => source.trim().replace(/^(["'])(.*)\1$/s, (_, __, url) => url.trim())

/**
 * Whether the source of a nodes file is a URL for `watchUrl` instead of a path for `watchFile`. Blanks and quotes
 * around a URL do not count.
 *
 * @category functions
 * @since 0.1.0
 */
export const isUrl = (source: string): boolean => /^https?:\/\//i.test(bareUrl(source))

/** Shown instead of a URL that does not parse: any part of it may be secret. */
export const hiddenUrl = "nodes URL"

/** The URL without its credentials, query and fragment. */
export const withoutSecrets = ({ origin, pathname }: URL): string =>
  // A password with a slash that is not encoded ends up in the path.
  pathname.includes("@") ? hiddenUrl : origin + pathname

/**
 * Whether a path must have been meant as a URL, with a misspelt scheme or none: `https:/user:password@host`,
 * `user:password@host`, `host/nodes?token=…`.
 */
const isLikeUrl = (path: string): boolean =>
  /:\/\/|https?:|^\W*[a-z][a-z\d+.-]+:[/\\]|(?:^|[/\\])[^/\\]{2,}:[^/\\]*@|\?.*=/i.test(path)

/**
 * The source of a nodes file as it may be shown: a URL without its credentials and query, which may be secret; a path
 * as it is, unless it must have been meant as a URL.
 *
 * @category functions
 * @since 0.1.0
 */
export const redact = (source: string): string => {
  if (!isUrl(source)) return isLikeUrl(source) ? hiddenUrl : source
  const url = bareUrl(source)
  return URL.canParse(url) ? withoutSecrets(new URL(url)) : hiddenUrl
}

const isAddress = (path: string): boolean => /[:,]|^[\d.]+$/.test(path) && Result.isSuccess(validate(path.split(",")))

/** Advice for a path that looks like a mistake, such as a misspelt URL or a node's address. Otherwise undefined. */
export const adviceForMistake = (path: string): string | undefined => {
  if (isRedisUrl(path)) return ofRedis
  if (redact(path) !== path) return "there is no such file, and this is not a URL that begins with http:// or https://"
  if (isAddress(path)) return "this is an address, not a file: for a list of nodes, use Client.layer({ nodes })"
  return /^["'\s]|["'\s]$/.test(path)
    ? "there is no such file: remove the quotes and blanks around its path"
    : undefined
}

/** The text of bytes that are UTF-8, or UTF-16 with a byte-order mark, as Windows writes it. */
export const decodeText = (bytes: Uint8Array): string => {
  const [first, second] = bytes
  const isLittle = first === 0xff && second === 0xfe
  const isBig = first === 0xfe && second === 0xff
  return new TextDecoder(isLittle ? "utf-16le" : isBig ? "utf-16be" : "utf-8").decode(bytes)
}
