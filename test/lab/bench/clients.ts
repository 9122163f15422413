/** Runs a scenario, in which the client and other clients have a process each, and take turns. */
import { Array as Arr, Effect, Schema } from "effect"
import { scriptIn, temporary } from "./builds.ts"
import { contenders } from "./contenders.ts"
import { type Options, turnsOf } from "./guide/measure.ts"
import { type Load, Sample } from "./load.ts"
import { script } from "./processes.ts"
import { comparisonTable, resultTable } from "./report.ts"
import type { Scenario } from "./scenarios.ts"
import * as Servers from "./servers.ts"

const peers = { redis: Servers.redis, memcached: Servers.memcached }

type Installed = Readonly<Record<"nginx" | "redis" | "memcached", boolean>>

/** Beside another checkout, only this package's clients run, and each is followed by that checkout's. */
const rowsOf = (scenario: Scenario, installed: Installed, { against, own }: Options) =>
  scenario.contenders.flatMap((contender) => {
    const { label, peer } = contenders[contender]
    if (against !== undefined && !label.startsWith("effect-ghostdb")) return []
    const missing = peer === undefined || installed[peer] ? undefined : peer
    return [own, ...Arr.fromNullishOr(against)].map((from) => ({
      contender,
      label,
      peer,
      missing,
      from,
      samples: Arr.empty<Sample>()
    }))
  })

/** A pair of rows from two checkouts runs at the same time, so that whatever disturbs the one disturbs the other. */
const atOnce = { concurrency: "unbounded" } as const

/** The scenario's table. */
export const make = Effect.fnUntraced(function* (scenario: Scenario, installed: Installed, options: Options) {
  const { against, generations, millis, own, rounds, warmUpMillis } = options
  const { batch = 1, bytes, command, inFlight } = scenario
  const { node } = installed.nginx
    ? yield* Servers.nginx(yield* temporary, bytes)
    : yield* Servers.one(scriptIn(own, "server"), "canned", bytes)
  const rows = rowsOf(scenario, installed, options)

  const start = Effect.fnUntraced(function* ({ contender, from, peer, samples }: (typeof rows)[number]) {
    const peerPort = peer === undefined ? 0 : (yield* peers[peer]).port
    const load: Load = { contender, command, batch, bytes, inFlight, nodes: [node], peerPort }
    const client = yield* script(scriptIn(from, "client"), [JSON.stringify(load), String(warmUpMillis)])
    yield* client.receive
    return { round: Effect.map(client.ask(millis), (sample) => samples.push(Schema.decodeUnknownSync(Sample)(sample))) }
  })
  const generation = Effect.gen(function* () {
    const present = rows.filter(({ missing }) => missing === undefined)
    const groups = Arr.chunksOf(present, against === undefined ? 1 : 2)
    const running = yield* Effect.forEach(groups, (group) => Effect.forEach(group, start, atOnce))
    for (const group of turnsOf(running, rounds)) yield* Effect.forEach(group, ({ round }) => round, atOnce)
  })
  yield* Effect.replicateEffect(Effect.scoped(generation), generations)
  return against === undefined ? resultTable(rows) : comparisonTable(rows, rounds)
}, Effect.scoped)
