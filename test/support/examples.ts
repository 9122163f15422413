/** What the example programs print, and the environment in which tests run them. */

/** The programs that end by themselves, each with what it must print. `redis` needs `REDIS_URL`. */
export const printed: Readonly<Record<string, ReadonlyArray<string>>> = {
  main: ["A warm cache", "all 3 nodes live", "The write wins"],
  "with-nodes": ["hello\n"],
  production: ["0 live, 3 dead", "wrote 97, and read 97\n", "wrote 96, and read 96\n"],
  redis: ["tea costs 4, from the cache", "tea costs 5 after the write"],
  invalidations: ["the shop has been told, and reads 5"],
  "http-client": ["public page get the responses 1 and 1", "private page get the responses 2 and 3"],
  opentelemetry: ["span    prices", "span    ghostdb getOrElse", "event failover", "db.client.operation.duration s"],
  // A Worker only exports its handler.
  "edge-worker": []
}

/** The variables of this process, without those by which an example would reach a server of the developer's. */
export const environment: NodeJS.ProcessEnv = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(GHOSTDB_.*|OTEL_.*|REDIS_URL|DATABASE_URL|PORT)$/.test(name))
)
