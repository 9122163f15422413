/**
 * Random connections get the same bytes from a node's own listener as from `node:http`, in every dialect:
 * `npm run lab -- soak-requests`.
 *
 *   --seconds N   how long, default 60
 *   --pause N     milliseconds between two connections, default 0
 *   --seed N      the first connection's, default random; each later one has the next
 */
import { parseArgs } from "node:util"
import { NodeRuntime } from "@effect/platform-node"
import { Clock, Console, Effect, FastCheck as fc } from "effect"
import { Dialect, NodeServer } from "effect-ghostdb"
import * as Clocks from "../../support/Clocks.js"
import { httpNode } from "../../support/httpNode.js"
import { connections, exchange } from "../../support/oddRequests.js"

const { values: args } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    pause: { type: "string", default: "0" },
    seed: { type: "string" }
  }
})
const seconds = Number(args.seconds)

/** Time stands still, as for the other node: otherwise one of them would record metrics that the other lacks. */
const stopped = Clocks.make({ wall: () => 0, monotonic: () => 0n, sleep: () => Effect.never })

/** What the answers have from their first difference on. */
const differenceOf = (answered: string, expected: string): string => {
  let at = 0
  while (answered[at] === expected[at]) at++
  const from = (text: string) => JSON.stringify(text.slice(Math.max(0, at - 100), at + 200))
  return `the listener ${from(answered)}\nnode:http    ${from(expected)}`
}

const program = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Dialect.literals, (dialect) =>
    Effect.all({
      own: Effect.map(Effect.withClock(NodeServer.make({ dialect }), stopped), ({ port }) => port),
      http: httpNode(dialect),
      any: Effect.succeed(connections(dialect, false))
    })
  )
  const end = (yield* Clock.currentTimeMillis) + seconds * 1000
  const first = Number(args.seed ?? Math.floor(Math.random() * 2 ** 31))
  let seed = first
  for (; (yield* Clock.currentTimeMillis) < end; seed++) {
    for (const { any, http, own } of nodes) {
      yield* Effect.sleep(Number(args.pause))
      const pieces = fc.sample(any, { seed, numRuns: 1 })[0] ?? []
      const [answered, expected] = yield* Effect.promise(() =>
        Promise.all([exchange(own, pieces), exchange(http, pieces)])
      )
      if (answered === expected) continue
      process.exitCode = 1
      return yield* Console.error(`FAILED: --seed ${seed}\n${differenceOf(answered, expected)}`)
    }
  }
  return yield* Console.log(`${(seed - first) * nodes.length} connections, no difference in any byte`)
}).pipe(Effect.scoped)

NodeRuntime.runMain(program)
