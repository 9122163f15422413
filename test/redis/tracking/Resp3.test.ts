/** The replies of version 3 of Redis' protocol. */
import { expect, it } from "@effect/vitest"
import { type Reply, ReplyError, reader } from "../../../src/redis/tracking/Resp3.ts"

const replies: ReadonlyArray<readonly [text: string, reply: Reply, isPushed?: true]> = [
  ["+OK\r\n", "OK"],
  ["-NOPERM no\r\n", new ReplyError("NOPERM no")],
  ["!9\r\nERR\r\nlong\r\n", new ReplyError("ERR\r\nlong")],
  [":-12\r\n", "-12"],
  [",1.5\r\n", "1.5"],
  ["#t\r\n", "t"],
  ["(123456789012345678901234567890\r\n", "123456789012345678901234567890"],
  ["$5\r\na\r\n\u00e9\r\n", "a\r\n\u00e9"],
  ["$0\r\n\r\n", ""],
  ["=7\r\ntxt:\u20ac\r\n", "\u20ac"],
  ["$-1\r\n", null],
  ["*-1\r\n", null],
  ["_\r\n", null],
  ["%2\r\n+proto\r\n:3\r\n+modules\r\n*0\r\n", ["proto", "3", "modules", []]],
  ["~1\r\n*2\r\n:1\r\n_\r\n", [["1", null]]],
  ["|1\r\n+ttl\r\n:9\r\n+value\r\n", "value"],
  ["*2\r\n|1\r\n+ttl\r\n*1\r\n:9\r\n:1\r\n|0\r\n%0\r\n", ["1", []]],
  ["*2\r\n-ERR one\r\n=-1\r\n", [new ReplyError("ERR one"), null]],
  [">2\r\n$10\r\ninvalidate\r\n*2\r\n$3\r\np:a\r\n$3\r\np:b\r\n", ["invalidate", ["p:a", "p:b"]], true],
  [">2\r\n$10\r\ninvalidate\r\n_\r\n", ["invalidate", null], true],
  ["|1\r\n+ttl\r\n:9\r\n>1\r\n+described\r\n", ["described"], true]
]

it("are read, wherever the bytes are split", () => {
  const all = Buffer.from(replies.map(([text]) => text).join(""))
  for (const size of [1, 2, 3, 5, 7, 11, all.length]) {
    const found: Array<unknown> = []
    const read = reader((reply, isPushed) => void found.push([reply, isPushed]))
    for (let at = 0; at < all.length; at += size) read(all.subarray(at, at + size))
    expect(found).toEqual(replies.map(([, reply, isPushed = false]) => [reply, isPushed]))
  }
})

it.each(["HTTP/1.1 400 Bad Request", "", "$x", "*1.5"])("are refused if they begin with the line %j", (line) => {
  expect(() => reader(() => {})(Buffer.from(`${line}\r\n`))).toThrow("another protocol")
})
