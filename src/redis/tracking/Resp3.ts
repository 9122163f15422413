/** Parses RESP3, the version of Redis's protocol in which a server can push messages between its replies. */

/** An error reply from the server. The class has the same name as that of `ioredis`. */
export class ReplyError extends Error {
  override readonly name = "ReplyError"
}

/** Numbers and other scalars are kept as text, and a map is a flat list of names and values. */
export type Reply = string | null | ReplyError | ReadonlyArray<Reply>

const lineEnd = "\r\n"

/**
 * Calls `onReply` with each reply and each pushed message. The returned function takes the next bytes, and throws if
 * they are not RESP3.
 */
export const reader = (onReply: (reply: Reply, isPushed: boolean) => void): ((bytes: Buffer) => void) => {
  let bytes: Buffer = Buffer.alloc(0)
  let at = 0

  /** Reads `length` bytes and the line end after them, and returns the text. Each `yield` waits for more bytes. */
  function* text(length: number): Generator<void, string> {
    while (bytes.length < at + length + lineEnd.length) yield
    const start = at
    at += length + lineEnd.length
    return bytes.toString("utf8", start, start + length)
  }
  function* line(): Generator<void, string> {
    for (let from = at; ; ) {
      const end = bytes.indexOf(lineEnd, from)
      if (end >= 0) return yield* text(end - at)
      // The next chunk is appended to the unread bytes, so the search goes on from an offset into those.
      from = Math.max(bytes.length - at - 1, 0)
      yield
    }
  }
  function* list(length: number): Generator<void, ReadonlyArray<Reply>> {
    const items: Array<Reply> = []
    while (items.length < length) items.push(yield* value(yield* line()))
    return items
  }
  function* value(head: string): Generator<void, Reply> {
    const rest = head.slice(1)
    const length = Number(rest)
    switch (head[0]) {
      case "$":
      case "=":
        return length < 0 ? null : yield* text(length)
      case "*":
      case "~":
      case ">":
        return length < 0 ? null : yield* list(length)
      case "%":
        return yield* list(2 * length)
      case "|":
        // An attribute describes the value that follows, and is skipped.
        yield* list(2 * length)
        return yield* value(yield* line())
      case "!":
        return new ReplyError(yield* text(length))
      case "-":
        return new ReplyError(rest)
      case "_":
        return null
      case "+":
      case ":":
      case ",":
      case "#":
      case "(":
        return rest
      default:
        throw new Error("the server speaks another protocol")
    }
  }
  function* replies(): Generator<void, never> {
    while (true) {
      const head = yield* line()
      onReply(yield* value(head), head.startsWith(">"))
    }
  }

  const reading = replies()
  reading.next()
  return (more) => {
    bytes = at === bytes.length ? more : Buffer.concat([bytes.subarray(at), more])
    at = 0
    reading.next()
  }
}
