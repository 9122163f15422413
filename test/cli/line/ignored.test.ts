/** An option that has no effect is reported on standard error. The command still runs, with its usual output. */
import { assert } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { until } from "../../support/until.ts"
import { cliFor, cluster, expectEnd, fileOf, live } from "../scene.ts"
import { runHere, startHere } from "../support.ts"

live("--port is reported if every address has another port of its own", () =>
  Effect.gen(function* () {
    const { addresses, ghostdb } = yield* cluster({ nodes: 1 })
    const [host = "", port = ""] = addresses.join().split(":")
    const [, other = ""] = (yield* cluster({ nodes: 1 })).addresses.join().split(":")
    const note = "ghostdb: --port has no effect: each node's address has a port of its own\n"
    expectEnd(0, "STORED\n", note)(yield* ghostdb(["put", "k", "1", "--port", other]))
    expectEnd(0, "1\n", "")(yield* ghostdb(["get", "k", "--port", port]))
    expectEnd(0, "1\n", "")(yield* cliFor(fileOf(host)).ghostdb(["get", "k", "--port", port]))
  })
)

for (const [line, option, note] of [
  ["ping", "--interval 1s", "--interval has no effect without --watch"],
  ["get k --json", "--string", "--string has no effect with --json or --explain"],
  ["get k --explain", "--string", "--string has no effect with --json or --explain"]
] as const) {
  live(`${line} reports that it ignores ${option}`, () =>
    Effect.gen(function* () {
      const { ghostdb } = yield* cluster({ nodes: 1 })
      yield* ghostdb(["put", "k", "1"])
      assert.deepInclude(yield* ghostdb(line.split(" ")), { code: 0, stderr: "" })
      assert.deepInclude(yield* ghostdb(`${line} ${option}`.split(" ")), { code: 0, stderr: `ghostdb: ${note}\n` })
    })
  )
}

live("serve --store reports that it ignores --metrics-interval", () =>
  // A gateway refuses --nodes, so the command ends before it connects.
  Effect.map(runHere("serve --store unused --nodes 1 --metrics-interval 5s".split(" ")), ({ stderr }) =>
    assert.include(stderr, "--metrics-interval has no effect with --store")
  )
)

live("serve warns in its log of --snapshot-interval without --data, and of --force without --file", () =>
  Effect.gen(function* () {
    const { fiber, stderr } = yield* startHere("serve --nodes 1 --port 0 --snapshot-interval 1m --force".split(" "))
    yield* until("it serves", () => stderr().includes("serving"))
    yield* Fiber.interrupt(fiber)
    assert.match(stderr(), /^{.*--snapshot-interval needs --data/m)
    assert.match(stderr(), /^{.*--force has no effect without --file/m)
  })
)
