/** The programs that `npm run lab` starts. Their files are relative to this one. */
export const laboratories: ReadonlyArray<{ readonly name: string; readonly file: string; readonly purpose: string }> = [
  { name: "bench", file: "bench/main.ts", purpose: "speed, beside other libraries and servers" },
  { name: "replay", file: "bench/replay.ts", purpose: "a node's hits on traces of keys, beside LRU" },
  { name: "pauses", file: "bench/pauses.ts", purpose: "the longest pauses of a full node" },
  { name: "editions", file: "effect4/ratios.ts", purpose: "the speed on Effect 4 beside that on Effect 3" },
  { name: "stampede", file: "stampede/main.ts", purpose: "20 processes read a key that keeps expiring" },
  { name: "simulate", file: "simulation/main.ts", purpose: "thousands of worlds of clients, nodes and faults" },
  { name: "fresh", file: "fresh/main.ts", purpose: "real processes and faults: is a read ever old?" },
  { name: "tags", file: "tags/main.ts", purpose: "ever new tags on a small Redis" },
  { name: "real", file: "real/main.ts", purpose: "the client on GhostDB's own servers and on nodes" },
  { name: "soak", file: "soak/main.ts", purpose: "commands over nodes that stop and start; overload" },
  { name: "soak-paced", file: "soak/paced/main.ts", purpose: "restarts and pauses: does the hit rate return?" },
  { name: "soak-production", file: "soak/production.ts", purpose: "nodes that are killed or run out of disk" },
  { name: "soak-memory", file: "soak/memory.ts", purpose: "the requests that take a node's memory, all at once" },
  { name: "soak-near", file: "soak/lateness.ts", purpose: "how late a near cache hears of writes" },
  { name: "soak-requests", file: "soak/requests.ts", purpose: "random requests, answered as by node:http" },
  { name: "database", file: "database/main.ts", purpose: "transactions on PostgreSQL: is a row ever wrong?" },
  { name: "outbox", file: "database/backlog.ts", purpose: "the outbox with a large statement and a backlog" },
  { name: "outbox-cost", file: "database/cost.ts", purpose: "what a rule costs the writers of its table" },
  { name: "smoke", file: "package/main.ts", purpose: "README's first steps with npm, pnpm and Bun" },
  { name: "matrix", file: "package/matrix.ts", purpose: "both editions on other runtimes and compilers" },
  { name: "picture", file: "picture/main.ts", purpose: "takes README's pictures of ghostdb ui" }
]
