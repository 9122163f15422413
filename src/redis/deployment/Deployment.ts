/** One server, a group under Sentinel, or a Cluster: how the servers are found, and how a connection to one is made. */
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Dial } from "../connection/Connection.ts"
import type { Address, MakeSource } from "../discovery/MasterSource.ts"
import type { Login } from "./Login.ts"

export interface Deployment {
  /** The address of the server, the first of a Cluster's, or the name of a group under Sentinel. */
  readonly name: string
  readonly settings: Settings
  readonly db: number
  /** Whether database 0 is used if `db` is refused, as the Cluster client of `ioredis` does. */
  readonly isDbOptional?: boolean
  readonly isCluster: boolean
  readonly isUnderSentinel: boolean
  /** The address of the only server, or the Cluster or Sentinels that are asked for the masters. */
  readonly source: Address | MakeSource
  /** Gives the options of a new connection. It asks for the password each time, because the tokens of clouds expire. */
  readonly dial: (address: Address) => ReturnType<Dial>
  /** The credentials from the options. It is absent for a program's own `ioredis` client, which has its own. */
  readonly login?: Login
  /** Gives the address at which a node of a Cluster is reached, from the one that it announces. */
  readonly translate: (announced: Address) => Address
}
