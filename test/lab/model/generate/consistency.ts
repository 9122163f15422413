/** Draws consistent near caches, the requests that share a confirmation, and the troubles of their channels. */
import {
  type Action,
  type ClientPlan,
  isConsistent,
  type NearPlan,
  type Program,
  type Step,
  type Trouble
} from "../Program.ts"
import { type Draw, flag, maybe } from "./draws.ts"
import { nearOf, type Setting } from "./setting.ts"

/** Only the seeds from this one on have consistent near caches. */
export const firstConsistentSeed = 1_000_001

/** Makes the outermost near cache of one client consistent, and now and then of another. One without any gets one. */
export const withConsistentClients = (random: Draw, setting: Setting): Setting => {
  const consistent = ({ isPerRequest, layers, ...client }: ClientPlan): ClientPlan => {
    const near: NearPlan = { ...nearOf(random, true), ttl: 60_000, listens: true, consistent: true }
    const outermost = layers.findLastIndex((layer) => typeof layer === "object")
    const replaces = outermost >= 0 && random.chance(0.7)
    return { ...client, layers: replaces ? layers.with(outermost, near) : layers.toSpliced(outermost + 1, 0, near) }
  }
  // The one is a client of the sources, if there is any.
  const ofSources = setting.clients.findIndex(({ isReleased }) => !isReleased)
  const first = Math.max(ofSources, 0)
  const clients = setting.clients.map((client, at) =>
    at === first || random.chance(0.15) ? consistent(client) : client
  )
  return random.chance(0.3) ? withManyTags({ ...setting, clients }) : { ...setting, clients }
}

/**
 * Makes a setting for reads that take most tag versions from memory. It has no wrappers, behind which no read does that,
 * and one server, since the judges do not know where the further tags lie.
 */
const withManyTags = ({ clients, server: { isCluster, ...server }, stores }: Setting): Setting => ({
  server,
  stores,
  hasManyTags: true,
  clients: clients.map((client) => ({
    ...client,
    layers: client.layers.filter((layer) => layer !== "count" && layer !== "rename")
  }))
})

/** A client's channel is slow or silent, for long enough that it is late for a write in the next 100 ms. */
export const stallOf = (random: Draw, { server }: Setting, at: number, client: number): Trouble => ({
  at,
  is: "stall",
  client,
  lasts: random.pick([150, 400, 900, 2500]),
  ...maybe(random, 0.4, () => ({ delay: random.pick([30, 120]) })),
  ...maybe(random, server.isCluster ? 0.4 : 0, () => ({ node: random.int(0, 2) }))
})

const isWrite = (action: Action) => !("takes" in action) || action.do === "transaction"

/** Turns steps of consistent clients into requests, and stalls their channels just before the writes of others. */
export const withRequests = (random: Draw, program: Program): Program => {
  const { chance, pick } = random
  const clients = program.clients.flatMap((client, at) => (isConsistent(client) ? at : []))
  if (clients.length === 0) return program
  const [requests, stalls] = [pick([0, 0.3, 0.8]), pick([0, 0.2, 0.6])]

  /** A request may begin earlier, with a read that gets its confirmation, and leave its actions to a fork. */
  const asRequest = (step: Step): Step => {
    if (step.isTogether || !clients.includes(step.client) || !chance(requests)) return step
    const first = step.actions.find((action) => "key" in action)
    const lead = pick([0, 30, 120])
    if (first === undefined || lead === 0 || lead > step.at || step.givesUpAfter !== undefined || step.isBatched)
      return { ...step, isTogether: true }
    const fork: Action = { do: "fork", actions: step.actions, ...flag(random, 0.3, "isTogether") }
    const before: ReadonlyArray<Action> = [
      { do: "get", store: first.store, key: first.key },
      { do: "pause", takes: lead }
    ]
    return {
      ...step,
      at: step.at - lead,
      isTogether: true,
      actions: [...before, ...(chance(0.3) ? [fork] : step.actions)]
    }
  }

  const troubles = program.steps.flatMap(({ actions, at, client }) => {
    const reader = pick(clients)
    return reader !== client && actions.some(isWrite) && chance(stalls) ? stallOf(random, program, at - 1, reader) : []
  })
  return { ...program, steps: program.steps.map(asRequest), troubles: [...program.troubles, ...troubles] }
}
