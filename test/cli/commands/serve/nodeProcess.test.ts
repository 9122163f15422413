import { readdirSync, readFileSync } from "node:fs"
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as NodeProcess from "../../../../src/cli/commands/serve/nodeProcess.ts"
import { recorder } from "../../../support/recorder.ts"
import * as TestClock from "../../../support/TestClock.ts"
import { isLinux } from "../../../support/tools.ts"

const children = () =>
  readdirSync("/proc/self/task").flatMap((task) =>
    readFileSync(`/proc/self/task/${task}/children`, "utf8").trim().split(" ").filter(Boolean).map(Number)
  )

const ask = (port: number, command: string, body = "{}", headers = {}) =>
  Effect.tryPromise(async () => {
    const answer = await fetch(`http://127.0.0.1:${port}/${command}`, { method: "POST", body, headers })
    return `${answer.status} ${await answer.text()}`
  })

const settings = {
  dialect: "v2",
  host: "127.0.0.1",
  port: 0,
  tls: undefined,
  tokens: [],
  snapshot: undefined,
  snapshotInterval: 300_000,
  metricsInterval: 300_000,
  entries: 100,
  entryBytes: 2 ** 20,
  unfinishedBytes: 2 ** 20,
  connections: 100,
  version: "test"
} as const

describe.skipIf(!isLinux)("a node in a process of its own", () => {
  it.effect("is started again if it hangs, and not if it was only busy for most of a minute", () =>
    Effect.gen(function* () {
      const { layer, lines } = recorder()
      const others = new Set(children())
      const { port } = yield* Effect.provide(NodeProcess.make(settings, false), layer)
      const [child = 0] = children().filter((id) => !others.has(id))
      for (let times = 0; times < 3; times++) {
        process.kill(child, "SIGSTOP")
        for (let i = 0; i < 11; i++) yield* TestClock.adjust("5 seconds")
        process.kill(child, "SIGCONT")
        // By then it has answered the questions before.
        for (let i = 0; i < 3; i++) expect(yield* ask(port, "ping")).toContain("Pong!")
      }
      expect(lines).toEqual([])
      process.kill(child, "SIGSTOP")
      while (lines.length === 0) yield* Effect.andThen(TestClock.adjust("5 seconds"), turn)
      expect(lines[0]).toMatchObject({ annotations: { reason: "it did not answer for a minute" } })
      const answers = Effect.map(Effect.option(ask(port, "ping")), ({ _tag }) => _tag === "Some")
      while (!(yield* answers)) yield* TestClock.adjust("1 second")
      expect(children()).not.toContain(child)
    }).pipe(Effect.scoped)
  )

  it.effect("gets other tokens, and has them when it is started again", () =>
    Effect.gen(function* () {
      const others = new Set(children())
      const { port, renew } = yield* NodeProcess.make({ ...settings, tokens: ["old"] }, false)
      const [child = 0] = children().filter((id) => !others.has(id))
      yield* renew({ tls: undefined, tokens: ["new"] })
      const ping = Effect.orElseSucceed(ask(port, "ping", "{}", { Authorization: "Bearer new" }), () => "")
      while (!(yield* ping).includes("Pong!")) yield* turn
      process.kill(child, "SIGKILL")
      while (children().includes(child)) yield* turn
      while (!(yield* ping).includes("Pong!")) yield* TestClock.adjust("1 second")
      expect(yield* ask(port, "ping", "{}", { Authorization: "Bearer old" })).toContain("401")
    }).pipe(Effect.scoped)
  )
})

const turn = Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
