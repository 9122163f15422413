/** The programs that every run of the tests has: so many seeds from 1 on, for each kind of server. */
export const shortRun = [
  { name: "nodes and without a server", servers: "nodes,production,memory,off", seeds: 160 },
  { name: "Redis", servers: "redis", seeds: 60 }
] as const

/** So many of the seeds that may have consistent near caches run for each change, on all kinds of servers. */
export const consistentSeeds = 40

/** So do so many of the seeds with `maxReloads`, `replacesStale` and writes that are made again. */
export const reloadSeeds = 30

/** So do so many of the seeds of which one in three has a congestion. */
export const congestedSeeds = 15

/** So do so many of the seeds with default options and written values. */
export const defaultSeeds = 20

/** So do so many of the seeds with repeated removals, untracked transactions and reads inside writes. */
export const repeatSeeds = 30

/** So do so many of the seeds that end with a server which has missed removals. */
export const lostRemovalSeeds = 20

/** So do so many of the seeds with odd values and a store without a prefix. */
export const oddSeeds = 10

/** So many seeds of the outbox's model run for each change, beside its saved programs. */
export const outboxSeeds = 16

/** So many of its seeds with crowds of writers run too. */
export const crowdedSeeds = 4

/** So many of its seeds with `Outbox.query` run too. */
export const querySeeds = 7

/** So many of its seeds whose queries have stale values run too. */
export const staleSeeds = 5
