/**
 * The tour: a cache in front of a slow service, on three embedded nodes, one of which is stopped and restarted.
 * It ends with a write that wins over a slow load. With `--nodes gdb.conf` it runs on your own cluster, and stops
 * nothing. In a clone, that is `npm start -- --nodes gdb.conf`.
 */
import { parseArgs, styleText } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Array as Arr, Console, Deferred, Effect, FileSystem, Option, Path, Schedule, Schema, Stream } from "effect"
import { FetchHttpClient } from "effect/http"
import { GhostDB, GhostDBLive, NodeServer, NodesFile, Ring, type Topology } from "effect-ghostdb"

const { values: args } = parseArgs({ options: { nodes: { type: "string" } } })

const paint = (format: Parameters<typeof styleText>[0]) => (text: string) => styleText(format, text)
const bold = paint("bold")
const green = paint("green")
const yellow = paint("yellow")
const red = paint("red")
const dim = paint("dim")

const title = (text: string) => Console.log(`\n${bold(text)}`)

const symbols = ["AMZN", "AAPL", "BRK.B", "GOOG", "INTC", "MSFT", "NVDA", "ORCL", "SAP", "TSM"]

/** The service that is worth caching: 50 ms per quote. */
const fetchQuote = (symbol: string) => Effect.delay(Effect.succeed({ symbol, price: symbol.length * 100 }), "50 millis")

const Quote = Schema.Struct({ symbol: Schema.String, price: Schema.Number })
const quotes = GhostDB.store("tour-quote", Quote, { ttl: "5 minutes" })

/** A store's name and the key make the key on the nodes, which decides the node. */
const nodeOf = (ring: Ring.Ring, symbol: string) => Ring.owner(ring, `tour-quote:${symbol}`)

/** Reads a quote through the cache, and tells whether it was there. */
const isHit = Effect.fnUntraced(function* (symbol: string) {
  let isFetched = false
  const fetch = Effect.tap(fetchQuote(symbol), () => Effect.sync(() => (isFetched = true)))
  yield* quotes.getOrElse(symbol, fetch)
  return !isFetched
})

/** The ring of the live nodes, with the points that the nodes file gives each. */
const liveRing = Effect.fnUntraced(function* (file: string) {
  const { nodes } = NodesFile.isUrl(file)
    ? yield* Effect.provide(NodesFile.watchUrl(file), FetchHttpClient.layer)
    : yield* NodesFile.readFile(file)
  const { live } = Option.getOrThrow(yield* Stream.runHead(GhostDB.topology))
  return Ring.make(
    live.map(({ node }) => node),
    { replicas: nodes.replicas }
  )
})

/** Looks up all quotes at once, and prints for each a line with hit or miss, and the node that holds it. */
const round = Effect.fnUntraced(function* (file: string, name: string) {
  yield* title(name)
  const hits = yield* Effect.forEach(symbols, isHit, { concurrency: 5 })
  const ring = yield* liveRing(file)
  for (const [symbol, hit] of Arr.zip(symbols, hits)) {
    const node = nodeOf(ring, symbol) ?? ""
    yield* Console.log(`  ${symbol.padEnd(6)} ${hit ? green("hit ") : yellow("miss")}  ${dim(`on ${node}`)}`)
  }
  yield* Console.log(`  ${hits.filter(Boolean).length} of ${symbols.length} from the cache`)
})

const metrics = Effect.gen(function* () {
  yield* title("Metrics of the nodes")
  const [application, system] = yield* Effect.all([GhostDB.getWatchdogMetrics, GhostDB.getSnitchMetrics], {
    concurrency: "unbounded"
  })
  yield* Console.log(
    `  ${"node".padEnd(22)}${["gets", "misses", "puts", "heap MiB"].map((h) => h.padStart(10)).join("")}`
  )
  for (const { data, node } of application.metrics) {
    const last = data.at(-1)
    const heap = system.metrics.find((entry) => entry.node === node)?.data.at(-1)?.HeapAlloc ?? 0
    const columns = [last?.GetRequests ?? 0, last?.CacheMiss ?? 0, last?.PutRequests ?? 0, (heap / 2 ** 20).toFixed(1)]
    yield* Console.log(`  ${node.padEnd(22)}${columns.map((column) => String(column).padStart(10)).join("")}`)
  }
})

/** Two clients stand for two processes: one loads a price slowly, and the other changes it meanwhile. */
const race = Effect.fnUntraced(function* (file: string) {
  yield* title("A write during a slow load")
  const prices = GhostDB.store("tour-price", Schema.Number, { ttl: "5 minutes" })
  const say = (who: string, text: string) => Console.log(`  ${dim(`process ${who}`)}  ${text}`)
  const hasRead = yield* Deferred.make<void>()
  const hasWritten = yield* Deferred.make<void>()
  let inDatabase = 100

  const slowLoad = Effect.gen(function* () {
    const price = inDatabase
    yield* say("A", `misses, and reads the price ${price} from the database, which is slow to answer`)
    yield* Deferred.succeed(hasRead, undefined)
    yield* Deferred.await(hasWritten)
    yield* say("A", `gets its answer at last, and tries to cache ${price}`)
    return price
  })
  const write = Effect.gen(function* () {
    yield* Deferred.await(hasRead)
    yield* Effect.sync(() => (inDatabase = 120)).pipe(prices.invalidating("AMZN"))
    yield* say("B", `changes the price to ${inDatabase}, and invalidates the entry`)
    yield* Deferred.succeed(hasWritten, undefined)
  }).pipe(Effect.provide(GhostDBLive(file)))

  // An earlier tour on the same cluster has left an entry.
  yield* prices.delete("AMZN")
  yield* Effect.all([prices.getOrElse("AMZN", slowLoad), write], { concurrency: 2 })
  const price = yield* prices.getOrElse("AMZN", Effect.succeed(inDatabase))
  yield* say("A", `reads again: ${price}`)
  yield* Console.log(
    price === inDatabase
      ? green("  The write wins: the cache has refused the old price.")
      : red("  These servers have stored the old price: see examples/guide/client.md.")
  )
})

const until = (predicate: (topology: Topology) => boolean) =>
  GhostDB.topology.pipe(Stream.filter(predicate), Stream.runHead)

/** Prints each change of the topology in the background. */
const announce = GhostDB.topology.pipe(
  Stream.map(({ dead, live }) => ({ dead: dead.map(({ node }) => node), live: live.length })),
  Stream.changesWith((a, b) => a.live === b.live),
  Stream.drop(1),
  Stream.runForEach(({ dead, live }) =>
    Console.log(
      dead.length > 0 ? red(`  ! ${dead.join(", ")} is dead, ${live} live`) : green(`  ! all ${live} nodes live`)
    )
  )
)

/** Starts three nodes in this process, and writes the nodes file that names them. */
const embedded = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  const path = yield* Path.Path
  const servers = yield* NodeServer.cluster({ nodes: 3, metricsInterval: "500 millis" })
  const file = path.join(yield* fs.makeTempDirectoryScoped({ prefix: "ghostdb-" }), "gdb.conf")
  yield* fs.writeFileString(file, ["# ghostdb: replicas=500", ...servers.map(({ address }) => address), ""].join("\n"))
  return { servers, file }
})

const onEmbeddedNodes = Effect.gen(function* () {
  const { file, servers } = yield* embedded
  yield* title(`Three embedded nodes, named in ${file}`)
  for (const { address } of servers) yield* Console.log(`  ${address}`)
  yield* Effect.gen(function* () {
    yield* Effect.forkChild(announce)
    yield* round(file, "A cold cache")
    yield* round(file, "A warm cache")

    const ring = yield* liveRing(file)
    const keysOn = ({ address }: NodeServer.NodeServer) =>
      symbols.filter((symbol) => nodeOf(ring, symbol) === address).length
    const [victim] = servers.toSorted((one, other) => keysOn(other) - keysOn(one))
    if (victim === undefined) return
    yield* title(`Stopping ${victim.address}`)
    yield* victim.stop
    yield* round(file, "The program goes on: the keys of that node move to the next one")
    yield* round(file, "and are cached there")

    yield* title(`Starting ${victim.address} again`)
    yield* victim.start()
    yield* until(({ dead }) => dead.length === 0)
    yield* round(file, "Its keys are at home again")
    yield* Effect.sleep("600 millis")
    yield* metrics
    yield* race(file)
  }).pipe(Effect.provide(GhostDBLive(file, { revive: Schedule.spaced("500 millis") })))
})

const onCluster = (file: string) =>
  Effect.gen(function* () {
    yield* title(`The nodes that ${NodesFile.isUrl(file) ? "the URL" : file} names`)
    const answering = yield* GhostDB.ping
    yield* Console.log(`  ${answering.length === 0 ? red("none answers") : `${answering.join(", ")} answer`}`)
    yield* round(file, "First round")
    yield* round(file, "Second round")
    yield* metrics
    yield* race(file)
  }).pipe(Effect.provide(GhostDBLive(file)))

const main = args.nodes === undefined ? onEmbeddedNodes : onCluster(args.nodes)

main.pipe(
  Effect.catchTag(["NoMoreServers", "NodesFileError"], (error) =>
    Effect.andThen(
      Console.error(red(error.message)),
      Effect.sync(() => (process.exitCode = 1))
    )
  ),
  Effect.scoped,
  Effect.provide(NodeServices.layer),
  NodeRuntime.runMain
)
