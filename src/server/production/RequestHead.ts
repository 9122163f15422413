/**
 * Parses HTTP request heads (the request line and the headers) of the simple form that GhostDB's clients send. It
 * accepts only what is unambiguous. Anything else, even if valid, is left to `node:http`, which knows all of HTTP.
 */

import { Buffer } from "node:buffer"
import type { Access } from "./TokenAuth.ts"

export interface RequestHead {
  /** The head itself, up to the blank line and including it. */
  readonly text: string
  /** The command's name in the path. */
  readonly command: string
  /** The length of the body in bytes. */
  readonly length: number
  readonly authorization: string | undefined
}

/** A longer head is left to `node:http`. */
export const maxHeadLength = 8 * 1024

const maxLines = 64

const requestLine = /^POST \/([A-Za-z]{1,20}) HTTP\/1\.1$/

/**
 * Matches a header line. Its value keeps the blanks around it, since a pattern that trims them would take quadratic
 * time.
 */
const headerLine = /^([!#$%&'*+\-.^_`|~0-9A-Za-z]+):([\t\x20-\x7e]*)$/

/** Headers that change how a request is read, or whether and how it is answered. */
const unsupportedHeaders = new Set([
  "expect",
  "http2-settings",
  "origin",
  "proxy-connection",
  "sec-fetch-site",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade"
])

/** Reads a head with the blank line at its end; undefined if anything about it is unusual. */
export const parse = (text: string, maxBodyBytes: number): RequestHead | undefined => {
  const [first = "", ...lines] = text.slice(0, -4).split("\r\n")
  const command = requestLine.exec(first)?.[1]
  // A `writes` request is a long poll, so it is left to `node:http`: the fast path answers every request at once.
  if (command === undefined || command === "writes" || lines.length > maxLines) return undefined
  let length: number | undefined
  let authorization: string | undefined
  let hosts = 0
  for (const line of lines) {
    const [, name, padded = ""] = headerLine.exec(line) ?? []
    if (name === undefined) return undefined
    const value = padded.trim()
    const lowerCase = name.toLowerCase()
    if (unsupportedHeaders.has(lowerCase)) return undefined
    if (lowerCase === "connection" && value.toLowerCase() !== "keep-alive") return undefined
    if (lowerCase === "host") hosts++
    if (lowerCase === "authorization") {
      if (authorization !== undefined) return undefined
      authorization = value
    }
    if (lowerCase === "content-length") {
      if (length !== undefined || !/^\d{1,7}$/.test(value)) return undefined
      length = Number(value)
    }
  }
  if (length === undefined || length > maxBodyBytes || hosts !== 1) return undefined
  return { text, command, length, authorization }
}

/** How many heads are remembered: a client's heads differ only in their command and length. */
const maxRemembered = 1024

/** Finds heads by their text, so that each is parsed once and not once per request. */
export class RequestHeads {
  private readonly maxBodyBytes: number
  private readonly access: Access
  readonly #heads = new Map<string, RequestHead>()

  /** Heads that `access` refuses are left to `node:http` as well, and not remembered. */
  constructor(maxBodyBytes: number, access: Access) {
    this.maxBodyBytes = maxBodyBytes
    this.access = access
  }

  /** Makes every client pass the access check again. */
  forget(): void {
    this.#heads.clear()
  }

  find(text: string): RequestHead | undefined {
    const known = this.#heads.get(text)
    if (known !== undefined) return known
    // The text is copied, since it can be a slice of all that was read, and would keep all that in memory.
    const head = parse(Buffer.from(text, "latin1").toString("latin1"), this.maxBodyBytes)
    if (head === undefined || !this.access(head.authorization)) return undefined
    if (this.#heads.size === maxRemembered) this.#heads.clear()
    this.#heads.set(head.text, head)
    return head
  }
}
