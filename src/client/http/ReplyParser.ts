/**
 * A strict, incremental parser of pipelined HTTP/1.1 replies (RFC 9112), for the socket transport.
 *
 * It accepts only unambiguous replies: if the end of a reply were uncertain, the next reply could answer the wrong
 * request. After the first violation, the connection must be closed. A body that is too large but of known length is
 * not a violation: it is read to its end, so that later replies are not lost.
 */

import { Buffer, constants, isAscii } from "node:buffer"
import { checkVersion, type Head, maxDigits, maxHeadBytes, parseField, parseHead, ReplyError } from "./ReplyHead.ts"

export interface ReplyHandler {
  /** Gets a whole reply, which answers the oldest unanswered request. Nothing after the last reply is read. */
  readonly onReply: (status: number, body: string, isLast: boolean) => void
  /** The reply that is being read is too large. Its body is discarded, and at its end `onReply` is called. */
  readonly onTooLarge: (detail: string) => void
}

/** How much of a reply that is too large is read and discarded. */
const maxDiscardedBytes = 64 * 1024 * 1024

const maxChunkLine = 1024

const maxInterimOrTrailers = 16

type ParserState = "head" | "fixed" | "chunk size" | "chunk data" | "chunk end" | "trailers" | "until close" | "closed"

const chunkSize = /^([0-9A-Fa-f]{1,12})[ \t]*(?:;[^\x00-\x08\x0a-\x1f\x7f]*)?$/

const nothing = Buffer.alloc(0)

const plainHead = parseHead("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

const isDigit = (code: number): boolean => code >= 48 && code <= 57

/** Whether `text` has `part` at `at`. This is faster than `startsWith`, which V8 runs character by character. */
const hasAt = (text: string, part: string, at: number): boolean => text.slice(at, at + part.length) === part

/** Where the head that begins at `from` ends, if it differs from `head` only in the length; otherwise -1. */
const endOfSameHead = (head: Head, text: string, from: number): number => {
  if (!hasAt(text, head.before, from)) return -1
  const first = from + head.before.length
  if (head.body !== "length") return first
  let at = first
  while (at < first + maxDigits && isDigit(text.charCodeAt(at))) at++
  return at > first && hasAt(text, head.after, at) ? at + head.after.length : -1
}

/** The length in a head that differs from `head` only in the length. */
const lengthIn = (head: Head, text: string, from: number): number => {
  let length = 0
  for (let at = from + head.before.length; isDigit(text.charCodeAt(at)); at++) {
    length = length * 10 + text.charCodeAt(at) - 48
  }
  return length
}

/** Bodies are UTF-8. */
export class ReplyParser {
  private readonly handler: ReplyHandler
  /** Requests sent that have no reply yet; the connection increases it, and each reply decreases it. */
  outstanding = 0

  private readonly maxBodyBytes: number
  private state: ParserState = "head"
  /** The previous reply's head: most replies of a node differ only in the length. */
  private head = plainHead
  /** The beginning of a line or a head whose end has not been read. */
  private carry: Buffer = nothing
  /** The buffer for the body. Its first `size` bytes have been read. */
  private body: Buffer = nothing
  private size = 0
  /** Whether the body is too large: it is read, and not kept. */
  private discarding = false
  /** The bytes of the body, or of the chunk, that have not been read. */
  private remaining = 0
  /** Counts the interim replies before a reply, and then the trailers after it. */
  private interimOrTrailers = 0

  /**
   * `maxBodyBytes` bounds each body. A larger body is discarded. If its length is not announced, or is too large even
   * to skip, `push` returns an error instead.
   */
  constructor(handler: ReplyHandler, maxBodyBytes: number) {
    this.handler = handler
    this.maxBodyBytes = Math.min(maxBodyBytes, constants.MAX_STRING_LENGTH)
  }

  /**
   * Parses what was read, and keeps no reference to the buffer. Returns the violation, if any: nothing more can be read
   * from the connection.
   */
  push(read: Buffer): ReplyError | undefined {
    try {
      this.take(read)
      return undefined
    } catch (error) {
      if (error instanceof ReplyError) {
        this.state = "closed"
        return error
      }
      throw error
    }
  }

  /**
   * Reports that the connection is closed, or broken if `isBroken`. A close completes a body that lasts until the
   * close. Either also completes what has been read of a refusal (a status of 400 to 499), since servers break the
   * connection if they have not read all of the request that they refuse. Any other reply stays incomplete.
   */
  end(isBroken = false): void {
    const { status } = this.head
    const isRefusal = status >= 400 && status < 500 && this.state !== "head" && this.state !== "closed"
    if (!isRefusal && (isBroken || this.state !== "until close")) return
    this.head = { ...this.head, close: true }
    this.finishCollected()
  }

  private take(read: Buffer): void {
    let chunk = read
    if (this.carry.length > 0) {
      chunk = Buffer.concat([this.carry, read])
      this.carry = nothing
    }
    // `text` is `chunk` from the offset `base` on, decoded as latin-1 when first needed. `ascii` is true if those bytes
    // are all ASCII, so that a slice of `text` is also their UTF-8 decoding.
    let text = ""
    let base = -1
    let ascii = false
    let at = 0
    while (at < chunk.length) {
      switch (this.state) {
        case "head": {
          if (this.outstanding === 0) throw new ReplyError("bytes that answer no request")
          if (base === -1) {
            base = at
            text = chunk.toString("latin1", at)
            ascii = isAscii(at === 0 ? chunk : chunk.subarray(at))
          }
          const headEnd = this.takeHead(text, at - base)
          if (headEnd === -1) {
            this.carry = Buffer.from(chunk.subarray(at))
            return
          }
          at = base + headEnd
          break
        }
        case "fixed":
          if (this.size === 0 && this.remaining <= chunk.length - at && !this.discarding) {
            // The common case: the body has been read in one piece, along with its head.
            const end = at + this.remaining
            const body = ascii ? text.slice(at - base, end - base) : chunk.toString("utf8", at, end)
            at = end
            this.finish(body)
          } else at = this.takeFixed(chunk, at)
          break
        case "until close":
          at = this.takeUntilClose(chunk, at)
          break
        case "chunk data":
          at = this.collect(chunk, at)
          if (this.remaining === 0) this.state = "chunk end"
          break
        case "chunk size":
        case "chunk end":
        case "trailers": {
          const end = this.takeLine(chunk, at)
          if (end === -1) return
          at = end
          break
        }
        case "closed":
          return
      }
    }
  }

  private takeFixed(chunk: Buffer, at: number): number {
    const end = this.collect(chunk, at)
    if (this.remaining === 0) this.finishCollected()
    return end
  }

  private takeUntilClose(chunk: Buffer, at: number): number {
    this.remaining = chunk.length - at
    this.checkSize(this.size + this.remaining)
    return this.collect(chunk, at)
  }

  /** Takes a line of a chunked body and returns where it ends, -1 if it is incomplete. */
  private takeLine(chunk: Buffer, at: number): number {
    const end = chunk.indexOf("\r\n", at, "latin1")
    // The last byte of an incomplete line is not counted, since it may be the CR of the line break.
    const length = (end === -1 ? chunk.length - 1 : end) - at
    if (length > (this.state === "trailers" ? maxHeadBytes : maxChunkLine)) {
      throw new ReplyError("an overlong line in a chunked body")
    }
    if (end === -1) {
      this.carry = Buffer.from(chunk.subarray(at))
      return -1
    }
    this.readLine(chunk.toString("latin1", at, end))
    return end + 2
  }

  /** Takes the head that begins at `from` and returns where it ends, -1 if it is incomplete. */
  private takeHead(text: string, from: number): number {
    let end = endOfSameHead(this.head, text, from)
    if (end === -1) {
      checkVersion(text, from)
      const last = text.indexOf("\r\n\r\n", from)
      // The last three bytes of an incomplete head are not counted, since they may begin the final CRLF CRLF.
      if ((last === -1 ? text.length - 3 : last) - from > maxHeadBytes) {
        throw new ReplyError(`a head of more than ${maxHeadBytes} bytes`)
      }
      if (last === -1) return -1
      end = last + 4
      this.head = parseHead(text.slice(from, end))
    }
    const head = this.head
    if (head.status < 200) {
      if (head.status === 101 || ++this.interimOrTrailers > maxInterimOrTrailers)
        throw new ReplyError("unasked interim replies")
      return end
    }
    this.interimOrTrailers = 0
    if (head.body === "chunked") this.state = "chunk size"
    else if (head.body === "until close") this.state = "until close"
    else {
      this.remaining = head.body === "length" ? lengthIn(head, text, from) : 0
      this.checkSize(this.remaining)
      if (this.remaining === 0) this.finish("")
      else this.state = "fixed"
    }
    return end
  }

  private readLine(line: string): void {
    switch (this.state) {
      case "chunk size": {
        const match = chunkSize.exec(line)
        if (match === null) throw new ReplyError("a malformed chunk size")
        this.remaining = Number.parseInt(match[1] ?? "", 16)
        this.checkSize(this.size + this.remaining)
        this.state = this.remaining === 0 ? "trailers" : "chunk data"
        return
      }
      case "chunk end":
        if (line !== "") throw new ReplyError("a chunk longer than its size")
        this.state = "chunk size"
        return
      case "trailers":
        if (line === "") this.finishCollected()
        else if (++this.interimOrTrailers > maxInterimOrTrailers) throw new ReplyError("too many trailers")
        else parseField(line)
        return
    }
  }

  /** Copies what `chunk` holds of the remaining bytes; returns where they end. */
  private collect(chunk: Buffer, at: number): number {
    const end = Math.min(chunk.length, at + this.remaining)
    const length = end - at
    if (!this.discarding && this.size + length > this.body.length) {
      // The buffer grows to the announced size. It at least doubles, so that a body of many small chunks is not copied
      // for each chunk.
      const doubled = Math.min(2 * this.body.length, this.maxBodyBytes)
      const larger = Buffer.allocUnsafe(Math.max(this.size + this.remaining, doubled))
      this.body.copy(larger, 0, 0, this.size)
      this.body = larger
    }
    if (!this.discarding) chunk.copy(this.body, this.size, at, end)
    this.size += length
    this.remaining -= length
    return end
  }

  private checkSize(size: number): void {
    if (size <= this.maxBodyBytes) return
    const detail = `a reply of more than ${this.maxBodyBytes} bytes`
    // The rest can be skipped only if the head has announced a length that is not much larger.
    if (this.head.body !== "length" || size > Math.max(maxDiscardedBytes, 2 * this.maxBodyBytes)) {
      throw new ReplyError(detail, "ReplyTooLarge")
    }
    this.discarding = true
    this.handler.onTooLarge(detail)
  }

  private finishCollected(): void {
    const body = this.discarding ? "" : this.body.toString("utf8", 0, this.size)
    this.discarding = false
    this.body = nothing
    this.size = 0
    this.interimOrTrailers = 0
    this.finish(body)
  }

  private finish(body: string): void {
    const head = this.head
    this.outstanding -= 1
    this.state = head.close ? "closed" : "head"
    this.handler.onReply(head.status, body, head.close)
  }
}
