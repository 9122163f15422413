/**
 * A client for production: its options come from the environment, an outage of the cache stops neither reads nor
 * writes, and a signal closes its connections.
 *
 * It reads `GHOSTDB_NODES_FILE`, `GHOSTDB_TIMEOUT` (such as `300 millis`) and `GHOSTDB_TOKEN`. Without a nodes file, it
 * starts three nodes of its own, and stops them one after the other while it works. Then they return.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Config, Console, Duration, Effect, Layer, Metric, Option, Redacted, Schema, Stream } from "effect"
import { ClientMetrics, GhostDB, GhostDBLive, NodeServer } from "effect-ghostdb"

const Cache = (nodesFile: string) =>
  Layer.unwrap(
    Effect.gen(function* () {
      const attemptTimeout = yield* Config.Duration("GHOSTDB_TIMEOUT").pipe(Config.withDefault(Duration.millis(300)))
      const token = yield* Config.option(Config.Redacted("GHOSTDB_TOKEN"))
      return GhostDBLive(nodesFile, {
        attemptTimeout,
        deadline: "1 second",
        // `getOrElse` and `invalidating` always go on during an outage. With this, all other commands do too.
        failOpen: true,
        // Over plain HTTP, the token could be read on the network.
        ...Option.match(token, {
          onNone: () => ({}),
          onSome: (value) => ({
            protocol: "https" as const,
            headers: { Authorization: Redacted.make(`Bearer ${Redacted.value(value)}`) }
          })
        })
      })
    })
  )

/** This stands for your database. */
const row = { stock: 0 }
const findStock = Effect.sync(() => row.stock).pipe(Effect.delay("5 millis"))

const stocks = GhostDB.store("stock", Schema.Number, { ttl: "10 minutes" })

const readStock = stocks.getOrElse("tea", findStock)

const setStock = (stock: number) => Effect.sync(() => (row.stock = stock)).pipe(stocks.invalidating("tea"))

/** For a dashboard or an alert; the client already logs these changes. */
const watch = GhostDB.topology.pipe(
  Stream.map(({ dead, live }) => `${live.length} live, ${dead.length} dead`),
  Stream.changes,
  Stream.runForEach((line) => Console.log(`nodes: ${line}`))
)

/** Writes a stock, and reads it ten times. */
const work = Effect.fnUntraced(function* (stock: number) {
  yield* setStock(stock)
  const read = yield* Effect.forEach(Array.from({ length: 10 }), () => readStock)
  yield* Console.log(`wrote ${stock}, and read ${[...new Set(read)].join(" and ")}`)
})

/** Each of the `events` happens between two rounds of work. */
const program = (nodesFile: string, events: ReadonlyArray<Effect.Effect<void>>) =>
  Effect.gen(function* () {
    yield* Effect.forkScoped(watch)
    yield* work(100)
    for (const event of events) {
      yield* event
      yield* work(row.stock - 1)
    }
    // An invalidation that has met an outage is retried in memory, so a program that ends waits for it.
    yield* GhostDB.awaitIdle.pipe(Effect.timeout("30 seconds"), Effect.ignore)
    const outages = yield* Metric.value(ClientMetrics.outages)
    yield* Console.log(`${outages.count} commands have met an outage`)
  }).pipe(Effect.scoped, Effect.provide(Cache(nodesFile)))

/** This only replaces a real cluster. */
const onOwnNodes = Effect.gen(function* () {
  const servers = yield* NodeServer.cluster({ nodes: 3 })
  const folder = mkdtempSync(join(tmpdir(), "ghostdb-"))
  yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(folder, { recursive: true })))
  const nodesFile = join(folder, "gdb.conf")
  writeFileSync(nodesFile, ["# ghostdb: replicas=500", ...servers.map(({ address }) => address), ""].join("\n"))
  const stops = servers.map(({ stop }) => stop)
  const restart = Effect.forEach(servers, (server) => Effect.orDie(server.start()), { discard: true })
  yield* program(nodesFile, [...stops, restart])
})

const main = Effect.gen(function* () {
  const nodesFile = yield* Config.option(Config.String("GHOSTDB_NODES_FILE"))
  if (Option.isSome(nodesFile)) yield* program(nodesFile.value, [])
  else yield* Effect.scoped(onOwnNodes)
})

// On SIGINT and SIGTERM, runMain interrupts the program: its scopes close, and so do the connections.
NodeRuntime.runMain(main)
