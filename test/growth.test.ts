/** Text from outside takes time in proportion to its length: there is no input that stops a process. */
import { assert, describe, it } from "@effect/vitest"
import { Cause } from "effect"
import { NodesFile } from "effect-ghostdb"
import { commands } from "../src/cli/commands/definitions.ts"
import { read } from "../src/cli/line/arguments.ts"
import { wrap } from "../src/cli/line/help.ts"
import { firstInexact } from "../src/cli/line/numbers.ts"
import * as values from "../src/cli/line/values.ts"
import { exitReportOf, UsageError } from "../src/cli/terminal/exit.ts"
import * as output from "../src/cli/terminal/output.ts"
import * as Dialects from "../src/client/protocol/Dialects.ts"
import { resolve } from "../src/core/model/GhostDBConfig.ts"
import { goErrorDocument } from "../src/server/node/GoErrors.ts"
import { goString } from "../src/server/node/GoJson.ts"
import { asStored } from "../src/server/node/ServerDialect.ts"
import * as RequestHead from "../src/server/production/RequestHead.ts"
import { bearer } from "../src/server/production/TokenAuth.ts"

const factor = 64

/** The shortest of several runs, in milliseconds of this process's CPU time. */
const cost = (runs: number, run: () => unknown): number => {
  const times = Array.from({ length: runs }, () => {
    const before = process.cpuUsage()
    run()
    const { system, user } = process.cpuUsage(before)
    return (user + system) / 1000
  })
  return Math.min(...times)
}

const rowsReply = (rows: string) => ({
  status: 200,
  body: `{"Gobj":{"Key":"","Value":[${rows.slice(0, -1)}],"TTL":-1},"Status":1,"Message":"OK","Error":""}`
})

/** What reads the text, and the texts: a beginning, a part that is repeated, and an end. */
const readers: ReadonlyArray<
  readonly [name: string, read: (text: string) => unknown, texts: ReadonlyArray<readonly [string, string, string]>]
> = [
  [
    "a value's numbers",
    firstInexact,
    [
      ["0.1", "0", "1"],
      ["1", "0", ""],
      ["[", "-1.5e3,", "1]"],
      ['"', "0", '"'],
      ['"', "\\\\", '"']
    ]
  ],
  [
    "a command's words",
    (text) => read([text], commands),
    [
      ["", "a", ""],
      ["--", "a", ""],
      ["--json=", "\n", ""],
      ["-", "a", ""]
    ]
  ],
  ["many words", (text) => read(text.split(" "), commands), [["put", " {a", ""]]],
  [
    "times and sizes",
    (text) => [
      values.duration(text),
      values.ttl(text),
      values.whole(1, 9)(text),
      values.mix(text),
      values.size(9)(text)
    ],
    [
      ["", "1", "x"],
      ["1.", "0", "x"],
      ["", "get=1,", "x"]
    ]
  ],
  [
    "an error's message",
    (text) => exitReportOf(Cause.fail(new UsageError({ message: text }))),
    [
      ["a", " ", "b"],
      ["a", " \n", "b"],
      ["a", "\u001b", "b"]
    ]
  ],
  ["a line that is cut", (text) => output.cut(text, 80), [["", "\u001b[1", "b"]]],
  ["a line that is wrapped", (text) => wrap(text, 80), [["", "a ", ""]]],
  [
    "a nodes file",
    (text) => NodesFile.parse("a", text),
    [
      ["a", " ", "b"],
      ["a", "#", "\nb"],
      ["", "1.", "x"],
      ["", "0x1.", ""],
      ["", "a-", "."],
      ["[", ":", "]"],
      ["[", "1:", "]"],
      ["", "1.1.1.1\n", ""],
      ["a", "\r", "b"]
    ]
  ],
  [
    "a nodes URL",
    (text) => NodesFile.redact(text),
    [
      ["http://a", "/", "?"],
      ["http://", "a:", "@"]
    ]
  ],
  ["a header", (text) => resolve({ headers: { a: text } }), [["a", " ", "\n"]]],
  [
    "rows of metrics",
    (text) => Dialects.protocols.v2.getSnitchMetrics.decode(rowsReply(text)),
    [
      ["", "{},", ""],
      ["", '{"Timestamp":"2026-01-01T00:00:00Z","Alloc":1},', ""]
    ]
  ],
  [
    "a request that is not JSON",
    goErrorDocument("v2"),
    [
      ['"', "a", ""],
      ['"', "\\n", ""],
      ["", "[", ""],
      ["", " ", "x"],
      ["", "1", "x"],
      ["[", "1,", ""],
      ['{"Gobj":{"Key":1,"a":"', "a", '"}}']
    ]
  ],
  [
    "the token of a stranger",
    bearer(["s3cret"]),
    [
      ["Bearer x", " ", "y"],
      ["Bearer", " ", "x"],
      ["Bearer x", "\t", ""]
    ]
  ],
  [
    "a header of a stranger",
    (text) => RequestHead.parse(`POST /get HTTP/1.1\r\n${text}\r\n\r\n`, 1000),
    [
      ["X-Name:", " ", "\xe4"],
      ["X-Name: a", "\t", "\xe4"],
      ["Content-Length: 1", " ", "1"],
      ["X", "-", " "],
      ["", "a:\r\n", ""]
    ]
  ],
  ["a string that a node writes", goString, [["", "<\\u", ""]]],
  [
    "a request",
    asStored,
    [
      ['"', "a", '"'],
      ['"', "\\u003c", '"'],
      ['"', "\u2028", '"'],
      ['"', "\\ud800", '"'],
      ["[", "1e999,", "1]"],
      ["", "1", ""],
      ["0.", "1", ""],
      ["[", "0.12345678901234567,", "1]"],
      ["[", '{"b":1,"a":2},', "1]"],
      ['{"":0', ',"":0', "}"],
      ['{"b":0', ',"b":{},"a":{"d":0,"c":0}', "}"],
      ["[", '{"b":[', ""],
      ["", " ", "1"]
    ]
  ]
]

describe("64 times the text takes about 64 times the time", () => {
  for (const [name, read, texts] of readers) {
    for (const [start, part, end] of texts) {
      it(`${name}: ${JSON.stringify(`${start}${part}${part}…${end}`)}`, () => {
        const text = (length: number) => start + part.repeat(length / part.length) + end
        const short = cost(5, () => read(text(8_000)))
        const long = cost(2, () => read(text(8_000 * factor)))
        // A quadratic reader takes 4,096 times as long. What collects garbage or is compiled meanwhile never takes 16 times.
        assert.isBelow(long, Math.max(short, 1) * factor * 16)
      })
    }
  }
})
