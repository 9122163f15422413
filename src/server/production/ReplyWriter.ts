/**
 * Batches the replies to many requests into one write. Text is collected in one string, which is cheap while it is
 * short. Longer text, and values that are bytes, are copied into a shared buffer, the page.
 */

import { Buffer } from "node:buffer"
import type { Socket } from "node:net"
import { type Answer, FoundReply } from "../node/ServerDialect.ts"
import type { Unread } from "./UnreadReplies.ts"

/** The size in bytes of the buffer in which replies are batched. It is also the most that a socket gets at once. */
export const pageSize = 64 * 1024

/**
 * Text longer than this is copied into a buffer first, because writing a long string to a socket costs several times as
 * much.
 */
const longText = 8 * 1024

/**
 * A value of at least this many bytes is copied straight into the reply buffer. A shorter one is appended to the
 * pending string, which copies it twice.
 */
const longValue = 256

const maxSpare = 16

/**
 * All connections share the page, because the system usually accepts a write at once, and the buffer is then free
 * again. If not, the buffer stays with the socket until it is written, and another one takes its place.
 */
let page: Buffer = Buffer.allocUnsafeSlow(pageSize)

const spare: Array<Buffer> = []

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

export const bodyOf = (answer: Answer): Buffer => {
  if (!(answer instanceof FoundReply)) return Buffer.from(answer.body)
  const parts = [answer.before, answer.value, answer.after]
  return Buffer.concat(parts.map((part) => (typeof part === "string" ? Buffer.from(part) : part)))
}

/** The replies to one read of a connection; `flush` must follow before control returns to the event loop. */
export class ReplyWriter {
  private readonly socket: Socket
  private readonly unread: Unread
  private readonly resume: () => void
  /** The pending output that follows the bytes in the shared buffer `page`. Each character stands for one byte. */
  private text = ""
  /** How much of the page is used. */
  private used = 0
  /** The rest of a long value, which the client must read before anything else is written. */
  private rest: Buffer | undefined
  /** The bytes of long values that were copied and are not written yet. */
  held = 0

  /** `resume` is called when there may be more of a long value to write. */
  constructor(socket: Socket, unread: Unread, resume: () => void) {
    this.socket = socket
    this.unread = unread
    this.resume = resume
  }

  /** Whether part of a large value is still waiting to be written. No reply may be added meanwhile. */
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

  /** Discards the unwritten rest of a large value, and stops counting its memory, because the connection has ended. */
  close(): void {
    this.rest = undefined
    this.release(this.held)
  }

  private release(bytes: number): void {
    // After `close`, the bytes have been released already, and a late write callback must not release them again.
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
    // The callback of an empty write runs once all earlier bytes are written. The event `drain` would not do, since it
    // comes only after large writes.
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
