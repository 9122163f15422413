/** Connections full of usual and odd requests, cut at random places, and what a server answers to them. */
import { connect } from "node:net"
import * as tls from "node:tls"
import type { Dialect } from "effect-ghostdb"
import * as fc from "fast-check"

/** The bytes of a connection, in the pieces in which they are sent. */
export type Pieces = ReadonlyArray<Buffer>

const keys = ["a", "b", "k1", "é", "\\u0061", 'a\\"b', "x".repeat(300), "", "a<b", "日本", "\\ud83d\\ude00"]

const values = [
  '"v"',
  '"é"',
  '"<b>"',
  '"\\n"',
  "1",
  "-0",
  "1.0",
  "1e3",
  "1e400",
  "null",
  "true",
  '{"b":1,"a":[1,"x",{"z":0,"y":null}]}',
  '{"__proto__":1,"10":2,"9":3}',
  "[1,2]",
  `"${"y".repeat(5000)}"`,
  `"${"é".repeat(3000)}"`,
  `"${"z".repeat(40_000)}"`,
  `"${"w".repeat(300_000)}"`,
  `[${"[1],".repeat(500)}1]`,
  ' "s" ',
  '"\\ud800"',
  "tru",
  '1,"Key":"zz"',
  '"a","TTL":5,"Value":"b"',
  '"\u2028"',
  '"\t"',
  "",
  '{"x":"<"}',
  "01",
  '"\x7f"',
  '"\\u0041"'
]

const ttls = ["-1", "100", "0", "1.5", '"5"', '"-1"', "-2", "1e2", "99999999999999999999", "5 ", "-0", "007", "null"]

const oddBodies = [
  '{"Gobj":{"Key":"a"xx',
  '{"Gobj":{"Key":"a"}} ',
  '{"Gobj":{"Key":"a"}}x',
  '{"Gobj":{"Key":"a","Key":"b"}}',
  '{"Gobj":{"Key":"a\u0001"}}',
  '{"Gobj":{"Key":5}}',
  '{"Gobj":{"Key":"a","Value":1}}',
  ' {"Gobj": {"Key":"a"}}',
  '{"gobj":{"key":"a"}}',
  '\ufeff{"Gobj":{"Key":"a"}}',
  '{"Key":"a"}',
  "",
  "[]",
  "null"
]

const commands = ["get", "put", "add", "delete", "ping", "nodeSize", "getLeader", "getSysMetrics", "getAppMetrics"]

const oddPaths = ["", "nope", "get?x=1", "%67et", "%zz", "GET", "get/", "getSnitchMetrics", "x".repeat(30)]

/** Each has a meaning to `node:http`, or to the rules for web pages. */
const oddHeaders = [
  "Origin: http://evil.example",
  "Sec-Fetch-Site: cross-site",
  "Expect: 100-continue",
  "Connection: keep-alive",
  "connection: Keep-Alive  ",
  "Connection: keep-alive, TE",
  "TE: trailers",
  "X-Empty:",
  "X-Latin: é",
  `X-Long: ${"a".repeat(9000)}`,
  "Content-Type:   application/json \t",
  "Accept-Encoding: gzip, deflate",
  "User-Agent: python-requests/2.31.0"
]

const request = (path: string, body: string, header = "", method = "POST"): Buffer =>
  Buffer.from(
    `${method} /${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n${header === "" ? "" : `${header}\r\n`}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
  )

const key = fc.constantFrom(...keys)

const bodyOf = (dialect: Dialect) => {
  const fields = (members: string) => (dialect === "v1" ? `{${members}}` : `{"Gobj":{${members}}}`)
  const forever = dialect === "raft" ? '"-1"' : "-1"
  const value = dialect === "v1" ? fc.constantFrom('"1"', '"\\"é\\""', ...values) : fc.constantFrom(...values)
  const ttl = fc.oneof({ weight: 3, arbitrary: fc.constant(forever) }, fc.constantFrom(...ttls))
  return {
    reading: key.map((key) => fields(`"Key":"${key}"`)),
    writing: fc
      .tuple(key, value, ttl)
      .map(([key, value, ttl]) => fields(`"Key":"${key}","Value":${value},"TTL":${ttl}`))
  }
}

const chunked = Buffer.from(
  'POST /get HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n14\r\n{"Gobj":{"Key":"a"}}\r\n0\r\n\r\n'
)

const anyRequest = (dialect: Dialect): fc.Arbitrary<Buffer> => {
  const { reading, writing } = bodyOf(dialect)
  return fc.oneof(
    { weight: 35, arbitrary: reading.map((body) => request("get", body)) },
    { weight: 30, arbitrary: writing.map((body) => request("put", body)) },
    { weight: 7, arbitrary: writing.map((body) => request("add", body)) },
    { weight: 5, arbitrary: reading.map((body) => request("delete", body)) },
    { weight: 8, arbitrary: fc.constantFrom(...commands, ...oddPaths).map((path) => request(path, "{}")) },
    { weight: 8, arbitrary: fc.constantFrom(...oddBodies).map((body) => request("get", body)) },
    { weight: 4, arbitrary: fc.integer().map((id) => request("ping", "{}", `X-Trace: ${id}`)) },
    { weight: 3, arbitrary: fc.constantFrom(...oddHeaders).map((header) => request("get", "{}", header)) },
    { weight: 1, arbitrary: fc.constantFrom("GET", "HEAD", "OPTIONS").map((method) => request("get", "", "", method)) },
    { weight: 1, arbitrary: fc.constant(chunked) }
  )
}

/** A request after which the server ends the connection. */
const closing = request("ping", "{}", "Connection: close")

/** How a connection can end without being malformed. */
const endings = [closing, Buffer.alloc(0), Buffer.from("\r\n")]

/** Cuts the bytes into pieces of these lengths, in turn. */
const cut = (bytes: Buffer, lengths: ReadonlyArray<number>): Pieces => {
  const pieces: Array<Buffer> = []
  for (let at = 0; at < bytes.length;) {
    const length = lengths[pieces.length % lengths.length] ?? bytes.length
    pieces.push(bytes.subarray(at, at + length))
    at += length
  }
  return pieces
}

const pieceLengths = fc
  .constantFrom(3000, 100_000, 1_000_000)
  .chain((max) => fc.array(fc.integer({ min: 1, max }), { minLength: 1, maxLength: 50 }))

/**
 * A connection with up to 40 requests. With `isClosed` the server ends it: under TLS, `node:https` drops answers that are due when
 * the client ends it first.
 */
export const connections = (dialect: Dialect, isClosed: boolean): fc.Arbitrary<Pieces> =>
  fc
    .tuple(
      fc.array(anyRequest(dialect), { maxLength: 40 }),
      fc.constantFrom(...(isClosed ? [closing] : endings)),
      pieceLengths
    )
    .map(([requests, last, lengths]) => cut(Buffer.concat([request("flush", "{}"), ...requests, last]), lengths))

/**
 * What is no request at all, or one that `node:http` refuses. Alone on its connection: `node:http` drops the answers that are still
 * due before it, depending on how the bytes arrive.
 */
export const malformed: ReadonlyArray<Buffer> = [
  Buffer.from("GARBAGE\r\n\r\n"),
  Buffer.from("POST /get HTTP/1.0\r\n\r\n"),
  Buffer.from([0x16, 3, 1, 2, 0, 1]),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\n{}   "),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n"),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nContent-Length: 2, 2\r\n\r\n{}"),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n{}"),
  Buffer.from("POST /get HTTP/1.1\nHost: x\nContent-Length: 2\n\n{}"),
  Buffer.from("POST /get HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}"),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\n folded: y\r\nContent-Length: 2\r\n\r\n{}"),
  Buffer.from("POST /get HTTP/1.1\r\nHost : x\r\nContent-Length: 2\r\n\r\n{}"),
  Buffer.from(`POST /get HTTP/1.1\r\nHost: x\r\nX-A: ${"a".repeat(20_000)}\r\nContent-Length: 2\r\n\r\n{}`),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nContent-Length: 50\r\n\r\n{}"),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nContent-Le"),
  Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\n\r\n"),
  Buffer.from("P"),
  Buffer.from("CONNECT x:1 HTTP/1.1\r\n\r\n")
]

/**
 * Sends the pieces, and returns all that came back until the connection ended, with the error if it broke. Ends the connection after
 * the last piece, except under TLS.
 */
export const exchange = (port: number, pieces: Pieces, ca?: string): Promise<string> =>
  new Promise((resolve) => {
    const received: Array<Buffer> = []
    let error = ""
    const to = { port, host: "127.0.0.1", allowHalfOpen: true, noDelay: true }
    const socket = ca === undefined ? connect(to) : tls.connect({ ...to, ca })
    socket.on("data", (bytes: Buffer) => received.push(bytes))
    socket.on("error", (cause) => {
      error = "code" in cause ? String(cause.code) : cause.message
    })
    socket.on("end", () => socket.end())
    socket.on("close", () => resolve(Buffer.concat(received).toString("latin1") + error))
    const next = (index: number): void => {
      const piece = pieces[index]
      if (socket.writableEnded) return
      if (piece === undefined) {
        if (ca === undefined) socket.end()
        return
      }
      // Between two pieces the event loop turns, so that most of them arrive by themselves.
      socket.write(piece, () => setImmediate(next, index + 1))
    }
    next(0)
  })
