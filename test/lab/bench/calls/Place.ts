/** Where the servers of a measured process are. */

/** Their ports. That of PostgreSQL is 0 if the process needs none. */
export interface Place {
  /** A row that runs on a node has the node's port here. */
  readonly redis: number
  /** The nodes that a whole service uses in place of Redis. */
  readonly nodes?: ReadonlyArray<number>
  readonly postgres: number
  readonly database: string
}

export const host = "127.0.0.1"

export const urlOfDatabase = ({ database, postgres }: Omit<Place, "redis">): string =>
  `postgres://postgres@${host}:${postgres}/${database}`

/** The options of `Redis.layer`. Its attempts may take longer than by default, in case the machine is busy. */
export const optionsOfRedis = (port: number) =>
  ({ url: `redis://${host}:${port}`, attemptTimeout: "10 seconds", deadline: "20 seconds" }) as const
