/**
 * Puts the replies to many requests together, so that they are written at once. Texts are collected as one string,
 * which is cheap while they are short; beyond that, and for values that are bytes, they are copied into a page.
 */

import { Buffer } from "node:buffer"
import type { Socket } from "node:net"
import { type Answer, FoundReply } from "../node/ServerDialect.js"
import type { Unread } from "./UnreadReplies.js"

/** The size of a page, in bytes. It is also the most that a socket gets at once. */
export const pageSize = 64 * 1024

/** A longer text is written as bytes: the system's write of a long string costs several times as much. */
const longText = 8 * 1024

/** From this length on, bytes are copied as such: as part of a text they would be copied twice. */
const longValue = 256

const maxSpare = 16

/**
 * Memory for replies, which all connections share: the system usually takes a write at once, and the page is free
 * again. If it does not, the page belongs to the socket until it is written, and another one takes its place.
 */
let page: Buffer = Buffer.allocUnsafeSlow(pageSize)

const spare: Array<Buffer> = []

/** Writes the first `length` bytes of the page. */
const writePage = (socket: Socket, length: number): void => {
  const written = page
  socket.write(written.subarray(0, length))
  if (socket.writableLength === 0) return
  page = spare.pop() ?? Buffer.allocUnsafeSlow(pageSize)
  // Only a page that was not written at once gets a callback, by an empty write. A callback for each write would cost
  // more than the copy.
  socket.write("", () => {
    if (spare.length < maxSpare) spare.push(written)
  })
}

/** The body of a reply, in one piece. */
export const bodyOf = (answer: Answer): Buffer => {
  if (!(answer instanceof FoundReply)) return Buffer.from(answer.body)
  const parts = [answer.before, answer.value, answer.after]
  return Buffer.concat(parts.map((part) => (typeof part === "string" ? Buffer.from(part) : part)))
}

/** The replies to one read of a connection; `flush` must follow before control returns to the event loop. */
export class ReplyWriter {
  /** What comes after the bytes in the page; only characters of one byte. */
  private text = ""
  /** How much of the page is used. */
  private used = 0
  /** The rest of a long value, which the client must read before anything else is written. */
  private rest: Buffer | undefined
  /** The bytes of long values that were copied and are not written yet. */
  held = 0

  /** `resume` is called when there may be more of a long value to write. */
  constructor(
    private readonly socket: Socket,
    private readonly unread: Unread,
    private readonly resume: () => void
  ) {}

  /** Whether a long value is not written yet: nothing may be added. */
  get hasRest(): boolean {
    return this.rest !== undefined
  }

  /** Whether the client must read before there are more replies. */
  get isBlocked(): boolean {
    return this.hasRest || this.socket.writableLength >= pageSize
  }

  /** The size in bytes of what waits for {@link flush}. */
  get size(): number {
    return this.used + this.text.length
  }

  /** Adds a text of ASCII characters. */
  addAscii(text: string): void {
    this.text += text
  }

  /** Adds a text that takes `length` bytes in UTF-8. */
  addText(text: string, length: number): void {
    if (text.length === length && length <= pageSize) this.text += text
    else this.addBytes(Buffer.from(text))
  }

  /** Adds bytes, which are copied. */
  addBytes(bytes: Uint8Array): void {
    if (bytes.length < longValue && bytes instanceof Buffer) {
      this.text += bytes.toString("latin1")
      return
    }
    if (this.size + bytes.length > pageSize) this.flush()
    if (bytes.length > pageSize) {
      this.writeLong(bytes)
      return
    }
    this.moveText()
    page.set(bytes, this.used)
    this.used += bytes.length
  }

  /** Writes the replies, or what the client can take of them. */
  flush(): void {
    if (this.rest !== undefined) {
      this.writeRest(this.rest)
      if (this.rest !== undefined) return
    }
    if (this.size > pageSize && this.used > 0) this.writeUsed()
    if (this.used > 0 || (this.text.length > longText && this.text.length <= pageSize)) {
      this.moveText()
      this.writeUsed()
    } else if (this.text !== "") {
      this.socket.write(this.text, "latin1")
      this.text = ""
    }
  }

  /** Forgets what will not be read. */
  close(): void {
    this.rest = undefined
    this.release(this.held)
  }

  private release(bytes: number): void {
    // Nothing is left of a connection that was closed.
    if (bytes === 0 || this.held < bytes) return
    this.held -= bytes
    this.unread.remove(bytes)
  }

  /** Writes a long value page by page; what the system does not take at once is copied. */
  private writeLong(bytes: Uint8Array): void {
    let at = 0
    while (at < bytes.length && this.rest === undefined && this.socket.writableLength === 0) {
      const part = bytes.subarray(at, at + pageSize)
      page.set(part)
      writePage(this.socket, part.length)
      at += part.length
    }
    if (at === bytes.length || !this.socket.writable) return
    const rest = Buffer.allocUnsafeSlow(bytes.length - at)
    rest.set(bytes.subarray(at))
    this.held += rest.length
    this.unread.add(rest.length)
    this.writeLater(rest)
  }

  private writeLater(rest: Buffer): void {
    this.rest = rest
    // Called when what came before is written. The event `drain` comes after long writes only.
    this.socket.write("", this.resume)
  }

  private writeRest(rest: Buffer): void {
    let left = rest
    while (left.length > 0 && this.socket.writableLength === 0) {
      const part = left.subarray(0, pageSize)
      left = left.subarray(part.length)
      if (left.length > 0) this.socket.write(part)
      else this.socket.write(part, () => this.release(rest.buffer.byteLength))
    }
    this.rest = undefined
    if (left.length > 0) this.writeLater(left)
  }

  private moveText(): void {
    if (this.text === "") return
    this.used += page.write(this.text, this.used, "latin1")
    this.text = ""
  }

  private writeUsed(): void {
    writePage(this.socket, this.used)
    this.used = 0
  }
}
