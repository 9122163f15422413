import { describe, it } from "@effect/vitest"
import { deepStrictEqual, strictEqual } from "@effect/vitest/utils"
import { Option } from "effect"
import * as Dialects from "../../../src/client/protocol/Dialects.ts"
import type * as Protocol from "../../../src/client/protocol/Protocol.ts"
import { stringOf } from "../../../src/core/model/JsonCodec.ts"
import { SnitchMetrics, WatchdogMetrics } from "../../../src/core/model/Metrics.ts"
import { type AnyRequest, dialects, every, parsed, read, reply, rowsIn, v1Metrics, wire } from "./wire.ts"

// The recorded exchanges, each with its expected result, written by hand

interface Expected {
  /** The command's name on the wire. */
  readonly command: string
  readonly toRequest: (protocol: Protocol.Protocol) => AnyRequest
  /** Whether our client sends the same request; the others are recorded for their replies. */
  readonly ours: boolean
  readonly outcome: unknown
}

const ours = (command: string, toRequest: Expected["toRequest"], answer: unknown): Expected => ({
  command,
  toRequest,
  ours: true,
  outcome: { answer }
})
const foreign = (command: string, toRequest: Expected["toRequest"]): Expected => ({
  command,
  toRequest,
  ours: false,
  outcome: "BadReply"
})

const toGet =
  (key: string): Expected["toRequest"] =>
  (protocol) =>
    protocol.get(key)
const toPut =
  (key: string, json: string, ttl = -1): Expected["toRequest"] =>
  (protocol) =>
    protocol.put(key, () => json, ttl)
const toAdd =
  (key: string, json: string): Expected["toRequest"] =>
  (protocol) =>
    protocol.add(key, () => json, -1)
const toDelete =
  (key: string): Expected["toRequest"] =>
  (protocol) =>
    protocol.delete(key)

const v1: ReadonlyArray<Expected> = [
  ours("ping", () => Dialects.ping, "v1"),
  ours("put", toPut("a", '"x"'), "STORED"),
  ours("put", toPut("o", '{"x":[1,2]}', 60), "STORED"),
  ours("get", toGet("a"), Option.some("x")),
  ours("get", toGet("missing"), Option.none()),
  ours("add", toAdd("a", '"y"'), "NOT_STORED"),
  ours("add", toAdd("b", '"y"'), "STORED"),
  ours("delete", toDelete("a"), "REMOVED"),
  ours("delete", toDelete("a"), "NOT_FOUND"),
  { ...ours("get", toGet(""), undefined), outcome: "BadReply" },
  foreign("put", toPut("e", '"x"')),
  foreign("put", toPut("o", '{"x":1}')),
  foreign("put", toPut("a", '"x"')),
  ours("nodeSize", (protocol) => protocol.nodeSize, Option.none()),
  ours("getSnitchMetrics", (protocol) => protocol.getSnitchMetrics, []),
  ours("getWatchdogMetrics", (protocol) => protocol.getWatchdogMetrics, []),
  foreign("get", toGet("k")),
  ours("flush", (protocol) => protocol.flush, "FLUSHED")
]

const snitch = (dialect: "v2" | "raft") => rowsIn(dialect, "getSysMetrics").map((row) => new SnitchMetrics(row))
const watchdog = rowsIn("v2", "getAppMetrics").map((row) => new WatchdogMetrics(row))

const gobj = (dialect: "v2" | "raft"): ReadonlyArray<Expected> => [
  ours("ping", () => Dialects.ping, dialect),
  ours("put", toPut("a", '"x"'), "STORED"),
  ours("put", toPut("o", '{"x":[1,2.5,null,true],"é":"\u2028😀<&>"}', 60), "STORED"),
  ours("put", toPut("nil", "null"), "STORED"),
  ours("put", toPut("big", "12345678901234567890"), "STORED"),
  ours("get", toGet("a"), Option.some("x")),
  ours("get", toGet("o"), Option.some({ x: [1, 2.5, null, true], é: "\u2028😀<&>" })),
  ours("get", toGet("nil"), Option.some(null)),
  ours("get", toGet("big"), Option.some(12345678901234567000)),
  ours("get", toGet("missing"), Option.none()),
  ours("add", toAdd("a", '"y"'), "NOT_STORED"),
  ours("add", toAdd("b", '"y"'), "STORED"),
  ours("delete", toDelete("a"), "REMOVED"),
  ours("delete", toDelete("a"), "NOT_FOUND"),
  ours("nodeSize", (protocol) => protocol.nodeSize, Option.some(4)),
  foreign("put", toPut("wrong", '"x"')),
  foreign("put", toPut("frac", '"x"', 5)),
  foreign("bogus", toGet("k")),
  foreign("get", toGet("k")),
  foreign("get", toGet("k")),
  ours(
    "getLeader",
    (protocol) => protocol.getLeader,
    dialect === "v2" ? Option.none() : Option.some("127.0.0.1:11000")
  ),
  ours("getSysMetrics", (protocol) => protocol.getSnitchMetrics, snitch(dialect)),
  ours("getAppMetrics", (protocol) => protocol.getWatchdogMetrics, dialect === "v2" ? watchdog : []),
  ours("flush", (protocol) => protocol.flush, "FLUSHED"),
  ours("nodeSize", (protocol) => protocol.nodeSize, Option.some(0))
]

const expected = { v1, v2: gobj("v2"), raft: gobj("raft") }

for (const dialect of dialects) {
  const protocol = Dialects.protocols[dialect]

  describe(`${dialect}: recorded exchanges`, () => {
    it("are complete", () => {
      deepStrictEqual(
        wire[dialect].map(({ command }) => command),
        expected[dialect].map(({ command }) => command)
      )
    })

    wire[dialect].forEach((exchange, at) => {
      const { ours, outcome, toRequest } = expected[dialect][at]!
      const request = toRequest(protocol)
      it(`${at}: ${exchange.command} ${JSON.stringify(exchange.request)} ${exchange.note}`, () => {
        if (ours) {
          strictEqual(request.command, exchange.command)
          deepStrictEqual(JSON.parse(stringOf(request.encode())), exchange.request)
        }
        deepStrictEqual(read(request, exchange), outcome)
      })
    })

    it("of commands that it lacks yield no result", () => {
      for (const exchange of wire[dialect].filter(({ body }) => body.includes("INVALID_COMMAND_ERR"))) {
        for (const [command, request] of Object.entries(every(protocol))) {
          const answers: Record<string, unknown> = {
            ping: { answer: dialect },
            nodeSize: { answer: Option.none() },
            getLeader: { answer: Option.none() },
            getSnitchMetrics: { answer: [] },
            getWatchdogMetrics: { answer: [] }
          }
          deepStrictEqual(read(request, exchange), answers[command] ?? "BadReply", command)
        }
      }
    })

    it("are invalid in another dialect", () => {
      for (const other of dialects.filter((other) => other !== dialect)) {
        const { ping: _, ...commands } = every(Dialects.protocols[other])
        for (const { body } of [...wire[dialect], ...(dialect === "v1" ? v1Metrics.map((body) => ({ body })) : [])]) {
          for (const [command, request] of Object.entries(commands)) {
            strictEqual(read(request, reply(body)), "BadReply", `${other} ${command} ${body}`)
          }
        }
      }
    })

    /** Whether the node refuses this request, and so is alive. */
    const refuses = (status: number) => status >= 400 && status <= 499
    it("are invalid with any other HTTP status", () => {
      for (const { body } of wire[dialect]) {
        for (const status of [100, 201, 204, 301, 302, 400, 401, 404, 500, 503]) {
          for (const [command, request] of Object.entries(every(protocol))) {
            if (dialect === "v1" && ["nodeSize", "getLeader"].includes(command) && status === 404) continue
            const decoded = request.decode(reply(body, status))
            const [detail] = (!decoded.ok && "detail" in decoded.fault ? decoded.fault.detail : "").split(":")
            const fault = { reason: "BadReply", ...(refuses(status) ? { status } : {}) }
            deepStrictEqual(detail, `HTTP status ${status}`)
            deepStrictEqual(decoded.ok ? {} : { ...decoded.fault, detail }, { ...fault, detail })
          }
        }
      }
    })

    it("are invalid twice in one body, or after an error document", () => {
      for (const { body } of wire[dialect].filter(({ body }) => body !== "")) {
        for (const twice of [body + body, `{}\n${body}`, `${body}{}`, `null ${body}`, `${body},`, `\ufeff${body}`]) {
          for (const [command, request] of Object.entries(every(protocol))) {
            strictEqual(read(request, reply(twice)), "BadReply", `${command} ${twice}`)
          }
        }
      }
    })

    it("are invalid if cut short", () => {
      for (const { body } of wire[dialect].filter(({ body }) => parsed(body) !== undefined)) {
        const document = body.trimEnd()
        // every cut of a long body would take long, and its beginning is like that of the others
        const step = document.length > 1000 ? 97 : 1
        for (let length = document.length - 1; length > 0; length -= step) {
          for (const [command, request] of Object.entries(every(protocol))) {
            strictEqual(read(request, reply(document.slice(0, length))), "BadReply", `${command} ${length} ${body}`)
          }
        }
      }
    })
  })
}
