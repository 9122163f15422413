/** Describes a scenario and its outcome for people. */
import { invariants } from "./invariants.ts"
import type { Scenario } from "./Scenario.ts"
import * as World from "./World.ts"

/** Lists the participants and the events, and how they break the promise. */
export const story = (scenario: Scenario, invariant: string): string => {
  const history = World.run(scenario, { trace: true })
  const details = invariants[invariant]?.(history) ?? []
  const nodes = scenario.nodes.map(({ address, dialect }) => `${address} (${dialect})`)
  const clients = scenario.clients.map((plan) => `  ${JSON.stringify(plan)}`)
  return [
    `the shortest story found: nodes ${nodes.join(", ")}, replicas ${scenario.replicas}`,
    ...clients,
    ...history.trace.slice(0, 200).map((line) => `  ${line}`),
    `${invariant}:`,
    ...details.slice(0, 5).map((line) => `  ${line}`)
  ].join("\n")
}
