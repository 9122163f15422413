/** The bytes of the service's requests. */
import { deepEqual } from "node:assert/strict"
import { Array as Arr, Effect } from "effect"
import type { Database } from "../guide/places.ts"
import { seed } from "../service/data.ts"
import * as Service from "../service/measure.ts"
import { contendersOf, type Mix, ownBuild } from "../service/plan.ts"
import { steady } from "./steady.ts"
import type { Line } from "./verdict.ts"

const otherBuild = "the other checkout"

/** Each contender of the other checkout is followed by this checkout's. */
const contenders = ["plain", "query", "local", "query-nodes-3"].flatMap((name) => contendersOf(name, [otherBuild]))

/** There is one caller, because timing decides which reads of several callers share a request or a load. */
const mixes: ReadonlyArray<Mix> = [0, 30].map((writes) => ({ writes, delay: 0, callers: 1, processes: 1 }))

/** A line for each contender in each mix. `own` and `other` are staged builds. */
export const measure = Effect.fnUntraced(function* ({ placesWith }: Database, own: string, other: string) {
  const measured = yield* Service.measure(yield* placesWith("clubs", seed), {
    builds: new Map([
      [ownBuild, own],
      [otherBuild, other]
    ]),
    contenders,
    mixes,
    rounds: 3,
    warmUp: 100,
    profile: undefined,
    nodeArgsOf: steady
  })
  // A service that fails or gives old values may allocate less.
  const wrong = measured.flatMap(({ results }) => results.filter(({ wrong }) => wrong.length > 0))
  deepEqual(
    wrong.map(({ contender }) => contender.name),
    [],
    "these contenders have given wrong responses"
  )
  return measured.flatMap(({ mix, results }) =>
    Arr.chunksOf(results, 2).map(
      ([other, own]): Line => ({
        label: `service: ${own!.contender.label}, ${mix.writes} % writes`,
        own: 1000 * own!.figures.kilobytes,
        other: 1000 * other.figures.kilobytes
      })
    )
  )
})
