/**
 * Counts what a process sends to its servers. During a turn, the bytes are only copied to a buffer outside the heap. They
 * are parsed afterwards, so the counts are those of the timed requests and need no proxy.
 */
import { Socket } from "node:net"

/** How often each command was sent. All of PostgreSQL's have the name `statement`. */
export type Sent = Readonly<Record<string, number>>

/** Reads the message at an offset, and gives its end and the name under which it counts. */
type Parser = (bytes: Buffer, at: number) => { readonly end: number; readonly name: string | undefined }

const redis: Parser = (bytes, at) => {
  let end = at
  const readLength = () => {
    const from = end + 1
    end = bytes.indexOf("\n", from) + 1
    return Number(bytes.toString("latin1", from, end))
  }
  let name: string | undefined
  for (let parts = readLength(); parts > 0; parts--) {
    const length = readLength()
    name ??= bytes.toString("latin1", end, end + length).toUpperCase()
    end += length + 2
  }
  return { end, name }
}

/** A ping that asks for the writes after a position is a confirmation. */
const node: Parser = (bytes, at) => {
  const body = bytes.indexOf("\r\n\r\n", at) + 4
  const head = bytes.toString("latin1", at, body)
  const end = body + Number(/^content-length: *(\d+)/im.exec(head)?.[1] ?? 0)
  const name = /^\w+ \/(\w*)/.exec(head)?.[1]
  return { end, name: name === "ping" && bytes.subarray(body, end).includes('"After"') ? "confirmation" : name }
}

/** `Query` and `Execute` run a statement. A session's first message has no type, and begins with its length. */
const postgres: Parser = (bytes, at) => {
  if (bytes[at] === 0) return { end: at + bytes.readUInt32BE(at), name: undefined }
  const type = bytes.toString("latin1", at, at + 1)
  return { end: at + 1 + bytes.readUInt32BE(at + 1), name: type === "Q" || type === "E" ? "statement" : undefined }
}

const parsers = { node, postgres, redis }

/** What was written to one server. Clients write whole messages, so those of several connections do not mingle. */
export class Log {
  private readonly protocol: keyof typeof parsers
  #bytes = Buffer.alloc(1 << 20)
  #length = 0

  constructor(protocol: keyof typeof parsers) {
    this.protocol = protocol
  }

  add(chunk: string | Uint8Array, encoding?: BufferEncoding): void {
    const atMost = this.#length + 3 * chunk.length
    if (atMost > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * atMost)
    if (typeof chunk === "string") this.#length += this.#bytes.write(chunk, this.#length, encoding)
    else {
      this.#bytes.set(chunk, this.#length)
      this.#length += chunk.length
    }
  }

  /** Counts the messages, and empties the log. */
  take(): Sent {
    const bytes = this.#bytes.subarray(0, this.#length)
    const sent: Record<string, number> = {}
    for (let at = 0; at < bytes.length;) {
      const { end, name } = parsers[this.protocol](bytes, at)
      if (!(end > at && end <= bytes.length)) throw new Error(`a message to ${this.protocol} is incomplete`)
      if (name !== undefined) sent[name] = (sent[name] ?? 0) + 1
      at = end
    }
    this.#length = 0
    return sent
  }
}

export const total = (all: ReadonlyArray<Sent>): Sent => {
  const sum: Record<string, number> = {}
  for (const [name, count] of all.flatMap((sent) => Object.entries(sent))) sum[name] = (sum[name] ?? 0) + count
  return sum
}

/** Taps this process's sockets. `take` counts what was sent to the watched ports since its last call. */
export const install = () => {
  const logs = new Map<number | undefined, Log>()
  const { write } = Socket.prototype
  Socket.prototype.write = function (this: Socket, ...args: [string | Uint8Array, ...Array<unknown>]) {
    const [chunk, encoding] = args
    logs.get(this.remotePort)?.add(chunk, typeof encoding === "string" ? (encoding as BufferEncoding) : undefined)
    return Reflect.apply(write, this, args)
  }
  return {
    watch: (port: number, protocol: keyof typeof parsers) => void logs.set(port, new Log(protocol)),
    take: () => total([...logs.values()].map((log) => log.take()))
  }
}
