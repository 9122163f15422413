/** The rows of the drill, and the cases that run for each change. */
import type { Incident } from "./Incident.ts"
import * as Congestion from "./incidents/congestion.ts"
import * as Nodes from "./incidents/nodes.ts"
import * as Overload from "./incidents/overload.ts"
import * as Postgres from "./incidents/postgres.ts"
import * as Processes from "./incidents/processes.ts"
import * as Redis from "./incidents/redis.ts"
import * as Switchovers from "./incidents/switchovers.ts"
import type { Case } from "./run.ts"
import { backEnds, setUps } from "./setUps.ts"

export const incidents: ReadonlyArray<Incident> = [
  ...Postgres.all,
  ...Overload.all,
  ...Redis.all,
  ...Switchovers.all,
  ...Nodes.all,
  ...Congestion.all,
  ...Processes.all
]

export const nameOf = ({ backEnd, incident, setUp }: Case): string => `${incident.name}: ${setUp} on ${backEnd}`

/** These have each set-up on each back end. */
export const forEachChange: ReadonlyArray<Case> = [
  { incident: Postgres.restarted, setUp: "Drizzle", backEnd: "nodes" },
  { incident: Redis.killed, setUp: "Drizzle", backEnd: "Redis" },
  { incident: Redis.refusesWrites, setUp: "Effect SQL", backEnd: "Redis" },
  { incident: Nodes.killed, setUp: "Effect SQL", backEnd: "nodes" },
  { incident: Redis.killed, setUp: "local queries", backEnd: "Redis" },
  { incident: Nodes.killed, setUp: "local queries", backEnd: "nodes" },
  { incident: Processes.muchData, setUp: "Effect SQL", backEnd: "Redis" }
]

/** This outlasts the five seconds of the timeouts, and of the interval between a layer's checks. */
const hold = 5500

export const nightly: ReadonlyArray<Case> = incidents
  .flatMap((incident) => setUps.flatMap((setUp) => backEnds.map((backEnd) => ({ incident, setUp, backEnd, hold }))))
  .filter((one) => one.backEnd in one.incident.on && !forEachChange.map(nameOf).includes(nameOf(one)))
