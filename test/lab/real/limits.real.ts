/** A rate limit that five processes share. */
import { type ChildProcess, fork } from "node:child_process"
import { once } from "node:events"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { describe, expect } from "@effect/vitest"
import { Effect } from "effect"
import { buildSync } from "esbuild"
import { isInstalled } from "../../redis/programs.ts"
import { freePort, start } from "../../redis/servers.ts"
import { algorithms } from "../../support/limits.ts"
import type { Calls } from "./limited.ts"
import * as RealCluster from "./RealCluster.ts"
import { figure, scenario, timed } from "./support.ts"

// As one file it starts in a fraction of the time. The command's folder is removed after the run.
const program = join(process.env.GHOSTDB_COMMAND ?? "", "..", "limited.mjs")
buildSync({
  entryPoints: [fileURLToPath(new URL("limited.ts", import.meta.url))],
  outfile: program,
  bundle: true,
  conditions: ["ghostdb-source"],
  external: ["ioredis"],
  format: "esm",
  platform: "node"
})

const clusters = [
  ...RealCluster.servers.map(({ server }) => ({
    name: server,
    nodes: Effect.map(RealCluster.make(server, 3), (nodes) => nodes.map(({ address }) => address))
  })),
  { name: "Redis", nodes: Effect.map(Effect.flatMap(freePort, start), ({ port }) => [`redis://127.0.0.1:${port}`]) }
]

const answersOf = (children: ReadonlyArray<ChildProcess>) =>
  Effect.promise(() => Promise.all(children.map(async (child) => (await once(child, "message"))[0])))

for (const { name, nodes } of clusters) {
  describe.skipIf(name === "Redis" && !isInstalled)(name, () => {
    scenario("20 of 200 calls from five processes pass", () =>
      Effect.gen(function* () {
        const args = yield* nodes
        const children = yield* Effect.acquireRelease(
          Effect.sync(() => fork(program, args, { execArgv: [] })),
          (child) => Effect.sync(() => child.kill())
        ).pipe(Effect.replicateEffect(5))
        yield* answersOf(children)
        const total = Effect.fnUntraced(function* (calls: Calls) {
          for (const child of children) child.send(calls)
          return (yield* answersOf(children)).reduce((a, b) => a + b)
        })
        const window = "1000 days"
        for (const algorithm of algorithms) {
          for (const concurrency of [1, 2, 3, 8, 40]) {
            const call = { algorithm, key: `${concurrency}`, limit: 20, window } as const
            expect(yield* total({ call, times: 40, concurrency })).toBe(20)
          }
        }
        const hot = yield* timed(total({ call: { key: "hot", limit: 9000, window }, times: 2000, concurrency: 64 }))
        expect(hot.result).toBe(9000)
        yield* figure("calls a second on one key, 64 at a time in each process", 10_000_000 / (hot.end - hot.start))
      })
    )
  })
}
