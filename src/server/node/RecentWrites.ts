/**
 * The command `writes`, a long poll by which near caches learn which keys any client has written. `near/NodeWrites.ts`
 * is the client's side. A request names the position up to which its client has read the list of written keys, and
 * waits until the list grows. For example, `{"After":"ID 120"}` gets `{"Next":"ID 130","Keys":["user:7"],…}`.
 *
 * All clients share one list of a fixed size, which exists only while some client polls. A client whose position has
 * already been dropped from the list gets `"Keys":null`, which says that all keys were written.
 */
import * as Effect from "effect/Effect"
import { stringOf } from "../../core/model/JsonCodec.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import { nameOf } from "./JsonDocument.ts"
import { type NodeReply, ok, problemOf, textOf } from "./ServerDialect.ts"

/**
 * How long a `writes` request waits for a write, in milliseconds. It then gets a reply without keys, which shows that
 * the node is still there.
 */
export const holdTime = 300

/** The list is dropped when nobody has asked for it for this many milliseconds. */
const keptFor = 10_000

/** The size in bytes of the list of written keys, and the most bytes of it that one reply carries. */
const listSize = 1024 * 1024
const replySize = 48 * 1024

/**
 * The longest key that is listed, as JSON. A longer key might not fit a reply, so its write counts as a write of all
 * keys.
 */
const maxKeyLength = replySize / 3

const writesPing = /^\{"Writes":null(?:,"After":"[^"]*")?\}$/

/**
 * Whether a ping asks for the list of writes. It is answered like `writes`, but at once. Servers without such a list
 * answer it like any other ping.
 */
export const isWritesPing = (body: JsonText): boolean => body.length < 100 && writesPing.test(stringOf(body))

const after = nameOf("After")

const newline = 10

const encoder = new TextEncoder()

interface List {
  readonly id: string
  /** A line for each key: its JSON and a comma. */
  readonly bytes: Uint8Array
  /** The position of the first byte, in the numbering that clients use. Positions only grow. */
  start: number
  length: number
  /** The last request that found nothing to report, with its reply. Clients repeat it until the next write. */
  quiet: { readonly body: string; readonly end: number; readonly reply: NodeReply } | undefined
}

export class RecentWrites {
  #list: List | undefined
  #askedAt = 0
  readonly #waiting = new Set<() => void>()

  written(key: string, now: number): void {
    const list = this.#list
    if (list === undefined) return
    if (this.#waiting.size > 0) this.#askedAt = now
    if (now - this.#askedAt > keptFor) {
      this.#list = undefined
      return
    }
    const line = `${JSON.stringify(key.slice(0, maxKeyLength))},\n`
    if (line.length > maxKeyLength) {
      this.allWritten()
      return
    }
    if (list.length + 3 * line.length > listSize) {
      const half = list.bytes.indexOf(newline, listSize / 2) + 1
      list.bytes.copyWithin(0, half, list.length)
      list.start += half
      list.length -= half
    }
    list.length += encoder.encodeInto(line, list.bytes.subarray(list.length)).written
    this.wakeWaiting()
  }

  /** Empties the list and skips a position, so that no client's position is in the list any more. */
  allWritten(): void {
    if (this.#list === undefined) return
    this.#list.start += this.#list.length + 1
    this.#list.length = 0
    this.wakeWaiting()
  }

  /** Wakes the held requests, once the current request has been answered. */
  wakeWaiting(): void {
    if (this.#waiting.size === 0) return
    for (const wake of this.#waiting) queueMicrotask(wake)
    this.#waiting.clear()
  }

  /**
   * Holds a request whose client already knows the whole list: calls `wake` when there is news, and returns a function
   * that cancels the wait. Returns undefined if the request can be answered at once.
   */
  hold(body: JsonText, wake: () => void): (() => void) | undefined {
    if (this.#list === undefined || offsetOf(this.#list, body) !== this.#list.length) return undefined
    this.#waiting.add(wake)
    return () => void this.#waiting.delete(wake)
  }

  awaitWrites(body: JsonText): Effect.Effect<void> {
    return Effect.callback((resume) => {
      const stopWaiting = this.hold(body, () => resume(Effect.void))
      return stopWaiting === undefined ? resume(Effect.void) : Effect.sync(stopWaiting)
    })
  }

  /** Answers `writes`. `owed` lists the unreachable nodes whose keys were written here, and that do not know it yet. */
  handle(body: JsonText, now: number, owed: ReadonlyArray<string>): NodeReply {
    this.#askedAt = now
    this.#list ??= { id: crypto.randomUUID(), bytes: new Uint8Array(listSize), start: 0, length: 0, quiet: undefined }
    const { bytes, id, length, quiet, start } = this.#list
    const end = start + length
    if (quiet?.end === end && quiet.body === body && owed.length === 0) return quiet.reply
    const from = offsetOf(this.#list, body)
    const hasMore = from !== undefined && length - from > replySize
    const to = hasMore ? bytes.lastIndexOf(newline, from + replySize) + 1 : length
    const keys = from === undefined ? "null" : `[${stringOf(bytes.subarray(from, Math.max(from, to - 2)))}]`
    const reply = ok(`{"Next":"${id} ${start + to}","More":${hasMore},"Owed":${JSON.stringify(owed)},"Keys":${keys}}\n`)
    if (from === length && owed.length === 0 && typeof body === "string" && isWritesPing(body))
      this.#list.quiet = { body, end, reply }
    return reply
  }
}

/**
 * The byte offset in the list of written keys at which a request's member `After` points. It is undefined if that is
 * not the start of a line of this list.
 */
const offsetOf = ({ bytes, id, length, start }: List, body: JsonText): number | undefined => {
  // `problemOf` parses the body into a shared document, from whose root object (0) `textOf` then reads.
  const [listId, position] = (problemOf(body) === undefined ? textOf(0, after) : undefined)?.split(" ", 2) ?? []
  const offset = Number(position) - start
  return listId === id && (offset === 0 || (offset <= length && bytes[offset - 1] === newline)) ? offset : undefined
}
