/** The lines of the log of `ghostdb serve`, which operators' tools read. */
import { describe, expect, it } from "@effect/vitest"
import { Cause, Effect } from "effect"
import { withLog } from "../../../../src/cli/commands/serve/log.ts"

/** The lines that an effect logs at the start of the test's clock, with 0 for the number of its fiber. */
const linesOf = Effect.fnUntraced(function* (format: "json" | "logfmt", self: Effect.Effect<unknown>) {
  const lines: Array<string> = []
  yield* withLog(format === "json", (line) => lines.push(line.replace(/#\d+/, "#0")))(self)
  return lines
})

const warning = Effect.annotateLogs(Effect.logWarning('dropped "2" entries'), { node: "a:1", entries: 2 })

describe("the log of serve", () => {
  it.effect("has these members in JSON", () =>
    Effect.gen(function* () {
      expect(yield* linesOf("json", warning)).toEqual([
        '{"message":"dropped \\"2\\" entries","logLevel":"WARN","timestamp":"1970-01-01T00:00:00.000Z",' +
          '"annotations":{"node":"a:1","entries":2},"spans":{},"fiberId":"#0"}\n'
      ])
    })
  )

  it.effect("has these members in logfmt", () =>
    Effect.gen(function* () {
      expect(yield* linesOf("logfmt", warning)).toEqual([
        'timestamp=1970-01-01T00:00:00.000Z level=WARN fiber=#0 message="dropped \\"2\\" entries" node=a:1 entries=2\n'
      ])
    })
  )

  it.effect("names the levels from INFO on", () =>
    Effect.gen(function* () {
      const logs = [Effect.logDebug, Effect.logInfo, Effect.logWarning, Effect.logError, Effect.logFatal]
      const lines = yield* linesOf("json", Effect.all(logs.map((log) => log("text"))))
      expect(lines.map((line) => JSON.parse(line).logLevel)).toEqual(["INFO", "WARN", "ERROR", "FATAL"])
    })
  )

  it.effect("has a cause as text, on the same line", () =>
    Effect.gen(function* () {
      const [line = ""] = yield* linesOf("json", Effect.logError("failed", Cause.die(new Error("full"))))
      expect(line).toMatch(/^.+\n$/)
      expect(JSON.parse(line)).toMatchObject({ message: "failed", cause: expect.stringMatching(/^Error: full\n/) })
    })
  )
})
