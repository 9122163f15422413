/** The program of a seed. */
import * as Random from "../../simulation/Random.ts"
import { isInProcess, type Program } from "../Program.ts"
import { firstCongestedSeed, withCongestion } from "./congestion.ts"
import { firstConsistentSeed, withConsistentClients, withRequests } from "./consistency.ts"
import { firstDefaultSeed, withDefaultOptions, withWrittenValues } from "./defaults.ts"
import { withGuesses } from "./guesses.ts"
import { firstLostRemovalSeed, withLostRemovals } from "./lostRemovals.ts"
import { mixed } from "./mixed.ts"
import { withLostNamespaces, withNamespaces } from "./namespaces.ts"
import { firstOddSeed, lastOddSeed, withOddValues } from "./oddValues.ts"
import { races } from "./races.ts"
import { firstReloadSeed, withReloadOptions, withStalePage } from "./reloads.ts"
import { firstRepeatSeed, withRepeats } from "./repeats.ts"
import { withRetriedWrite } from "./retriedWrites.ts"
import { type Choices, settingOf } from "./setting.ts"
import { withUntrackedPuts } from "./untrackedPuts.ts"

/** Without a server, the first client takes the steps of all, and has no troubles. */
const inOneProcess = (program: Program): Program => ({
  ...program,
  server: { kind: program.server.kind },
  clients: program.clients.slice(0, 1).map(({ layers }) => ({ layers })),
  troubles: []
})

/** Gives an operator the invalidations that the command has, where one is a step of its own. */
const withOperator = (program: Program): Program => ({
  ...program,
  steps: program.steps.map((step) => {
    const [action, ...others] = step.actions
    if (action?.do !== "expireTags" && action?.do !== "clear") return step
    const isCommand = others.length === 0 && !action.keepStale
    return isCommand ? { ...step, actions: [{ ...action, byOperator: true }] } : step
  })
})

/** One program in four is a random mix of calls. The others are made of races, which such a mix seldom has. */
export const generate = (seed: number, choices: Choices): Program => {
  const random = Random.make(seed, "model")
  const draw = { mixed, races }[choices.kind ?? (seed % 4 === 0 ? "mixed" : "races")]
  const hasReloads = seed >= firstReloadSeed && seed < firstDefaultSeed && random.chance(0.7)
  const any = settingOf(random, choices)
  const hasDefaults = seed >= firstDefaultSeed && (seed < firstRepeatSeed || seed % 2 === 0)
  const usual = hasDefaults ? withDefaultOptions(any) : any
  const setting = hasReloads ? withReloadOptions(random, usual) : usual
  const isConsistent = seed >= firstConsistentSeed && random.chance(0.7)
  const first = { seed, ...draw(random, isConsistent ? withConsistentClients(random, setting) : setting) }
  const paged = hasReloads ? withStalePage(random, first) : first
  const retried = seed >= firstReloadSeed && random.chance(0.5) ? withRetriedWrite(random, paged) : paged
  const drawn = seed >= firstRepeatSeed ? withRepeats(random, retried) : retried
  const whole = withRequests(random, withNamespaces(random, seed % 5 === 2 ? withGuesses(random, drawn) : drawn))
  const written = hasDefaults ? withLostNamespaces(withWrittenValues(random, whole)) : whole
  const odd = seed >= firstOddSeed && seed <= lastOddSeed ? withOddValues(random, written) : written
  const hasPuts = seed >= firstRepeatSeed && seed < firstOddSeed
  const program = hasPuts ? withUntrackedPuts(Random.make(seed, "untracked puts"), odd) : odd
  if (isInProcess(program.server)) return inOneProcess(program)
  if (seed >= firstLostRemovalSeed) return withLostRemovals(random, program)
  if (seed % 3 === 1 && seed >= firstCongestedSeed && !hasDefaults) return withCongestion(random, program)
  return seed % 3 === 0 ? withOperator(program) : program
}
