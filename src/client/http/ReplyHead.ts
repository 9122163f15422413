/** Parses and checks the head of an HTTP/1.x reply. */

/**
 * The parsed status line and headers of a reply. If `body` is "length", the text is split around the digits of the
 * Content-Length, so that later replies that differ only in their length match it without being parsed.
 */
export interface Head {
  /** The head up to the digits of its Content-Length, or all of it if the length does not matter. */
  readonly before: string
  /** The rest of the head after the digits of the Content-Length, including the empty line that ends the head. */
  readonly after: string
  readonly status: number
  /** How the end of the body is found. */
  readonly body: "length" | "none" | "chunked" | "until close"
  /** Whether the reply is the connection's last. */
  readonly close: boolean
}

export const maxHeadBytes = 16 * 1024

export const maxDigits = 15

const token = /^[!#$%&'*+\-.^_`|~0-9A-Za-z]+$/

const fieldValue = /^[^\x00-\x08\x0a-\x1f\x7f]*$/

const statusLine = /^HTTP\/1\.([01]) ([1-9][0-9]{2})(?: [^\x00-\x08\x0a-\x1f\x7f]*)?$/

const contentLength = new RegExp(`^[ \\t]*[0-9]{1,${maxDigits}}[ \\t]*$`)

const chunkedCoding = /^[ \t]*chunked[ \t]*$/i

const closeOption = /(?:^|,)[ \t]*close[ \t]*(?:,|$)/i

const keepAliveOption = /(?:^|,)[ \t]*keep-alive[ \t]*(?:,|$)/i

const versions = ["HTTP/1.1 ", "HTTP/1.0 "]

/** A violation of HTTP, or of a limit, in a few words. */
export class ReplyError {
  readonly detail: string
  readonly reason: "BadReply" | "ReplyTooLarge"

  constructor(detail: string, reason: "BadReply" | "ReplyTooLarge" = "BadReply") {
    this.detail = detail
    this.reason = reason
  }
}

/** Refuses anything but an HTTP/1.x reply, as early as possible. */
export const checkVersion = (text: string, from: number): void => {
  const start = text.slice(from, from + 9)
  if (!versions.some((version) => version.startsWith(start))) throw new ReplyError("not an HTTP/1.1 reply")
}

/** Splits a header line into its name, in lower case, and its value, which keeps the blanks around it. */
export const parseField = (line: string): readonly [name: string, value: string] => {
  const colon = line.indexOf(":")
  const name = line.slice(0, Math.max(colon, 0))
  const value = line.slice(colon + 1)
  // A folded line begins with a blank, and so has no valid name.
  if (!token.test(name) || !fieldValue.test(value)) throw new ReplyError("a malformed header")
  return [name.toLowerCase(), value]
}

export const parseHead = (text: string): Head => {
  const [first = "", ...fields] = text.slice(0, -4).split("\r\n")
  const start = statusLine.exec(first)
  if (start === null) throw new ReplyError("a malformed status line")
  const status = Number(start[2])
  let digits: string | undefined
  let before = text
  let after = ""
  let chunked = false
  let close = false
  let keepAlive = false
  let at = first.length + 2
  for (const field of fields) {
    const [name, value] = parseField(field)
    if (name === "content-length") {
      if (digits !== undefined) throw new ReplyError("more than one Content-Length")
      if (!contentLength.test(value)) throw new ReplyError("a malformed Content-Length")
      digits = value.trim()
      const from = text.indexOf(digits, at + name.length + 1)
      before = text.slice(0, from)
      after = text.slice(from + digits.length)
    } else if (name === "transfer-encoding") {
      if (chunked || !chunkedCoding.test(value)) throw new ReplyError("an unknown Transfer-Encoding")
      chunked = true
    } else if (name === "connection") {
      close ||= closeOption.test(value)
      keepAlive ||= keepAliveOption.test(value)
    }
    at += field.length + 2
  }
  if (chunked && digits !== undefined) throw new ReplyError("both Content-Length and Transfer-Encoding")
  if (chunked && start[1] === "0") throw new ReplyError("Transfer-Encoding in HTTP/1.0")
  close ||= start[1] === "0" && !keepAlive
  if (status < 200 || status === 204 || status === 304) {
    // A 304 may give the length of the body that a 200 would have.
    if (chunked || (status !== 304 && Number(digits ?? 0) > 0)) throw new ReplyError(`a body with status ${status}`)
    return { before: text, after: "", status, body: "none", close }
  }
  if (digits !== undefined) return { before, after, status, body: "length", close }
  return chunked
    ? { before, after, status, body: "chunked", close }
    : { before, after, status, body: "until close", close: true }
}
