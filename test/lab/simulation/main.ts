/**
 * Runs worlds by their seeds, and shows those that break a promise.
 *
 * `--seeds <n>`: the number of seeds (default 2000), starting with `--from <seed>` (default 1). `--seed <n>`: only this one; with
 * `--trace`, prints all that happens in it. `--keep-going`: does not stop at the first failure. `--brief`: prints no stories.
 *
 * `--defaults`: worlds of clients with the default options, whose replies are lost.
 *
 * `--fresh`: worlds of clients that read and change the same values in every way, instead of all commands.
 *
 * `--partitions`: such worlds, in which clients with the default options lose single nodes for seconds.
 *
 * `--turns`: worlds in which clients take turns at writing, while one is cut off or new ones read in an outage.
 *
 * `--late`: such worlds, in which the last message of a handoff arrives late.
 */
import { parseArgs } from "node:util"
import * as Defaults from "./defaults.ts"
import * as Freshness from "./freshness.ts"
import { violations } from "./invariants.ts"
import * as LateMessages from "./lateMessages.ts"
import * as Partitions from "./partitions.ts"
import * as Scenario from "./Scenario.ts"
import { shrink } from "./shrink.ts"
import { story } from "./story.ts"
import * as Turns from "./turns.ts"
import * as World from "./World.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "2000" },
    from: { type: "string", default: "1" },
    seed: { type: "string" },
    trace: { type: "boolean", default: false },
    "keep-going": { type: "boolean", default: false },
    brief: { type: "boolean", default: false },
    defaults: { type: "boolean", default: false },
    fresh: { type: "boolean", default: false },
    "when-down": { type: "boolean", default: false },
    partitions: { type: "boolean", default: false },
    turns: { type: "boolean", default: false },
    late: { type: "boolean", default: false }
  }
})

/** The kinds of worlds that have a flag. */
const kinds = [
  ["defaults", Defaults.generate],
  ["partitions", Partitions.generate],
  ["turns", Turns.generate],
  ["late", LateMessages.generate],
  ["when-down", Freshness.whenDown],
  ["fresh", Freshness.generate]
] as const

const [kind, generate = Scenario.generate] = kinds.find(([flag]) => values[flag]) ?? []

/** Runs a seed and prints the promises that it breaks. Returns true if there are none. */
const check = (seed: number): boolean => {
  const scenario = generate(seed)
  const broken = violations(World.run(scenario))
  const [first] = broken
  if (first === undefined) return true
  console.log(`seed ${seed} breaks ${broken.map(({ invariant }) => invariant).join(", ")}: ${first.details[0]}`)
  if (!values.brief) console.log(story(shrink(scenario, first.invariant), first.invariant))
  console.log(`replay all of it: npm run lab -- simulate ${kind ? `--${kind} ` : ""}--seed ${seed} --trace`)
  return false
}

const one = (seed: number): boolean => {
  if (!values.trace) return check(seed)
  const history = World.run(generate(seed), { trace: true })
  for (const line of history.trace) console.log(line)
  const broken = violations(history)
  for (const { details, invariant } of broken) {
    console.log(invariant)
    for (const detail of details) console.log(`  ${detail}`)
  }
  console.log(`digest ${history.digest.toString(16)}`)
  return broken.length === 0
}

const many = (from: number, count: number): boolean => {
  const began = performance.now()
  let failed = 0
  let done = 0
  for (let seed = from; seed < from + count && (failed === 0 || values["keep-going"]); seed++) {
    if (!check(seed)) failed++
    done++
    if (done % 100 === 0 || done === count)
      console.log(`${done} seeds, ${failed} failed, ${((performance.now() - began) / 1000).toFixed(0)} s`)
  }
  return failed === 0
}

const holds = values.seed === undefined ? many(Number(values.from), Number(values.seeds)) : one(Number(values.seed))

process.exitCode = holds ? 0 : 1
