/**
 * The benchmark: `npm run bench`. It starts the servers that it needs, and ends them. Without `--all` or a scenario, it
 * prints the tables of the guide's page on speed.
 *
 *   --all         all scenarios of the client and the nodes
 *   --quick       one short round, to see that it runs
 *   --only NAME   one table: `service`, `reads`, `writes`, `mix`, `drivers`, `request`, `consistent`, `lists`, `large`,
 *                 `calls`. Or else one scenario, or `redis` (all on Redis), `server`, `ring`, `memory`, `startup`,
 *                 `burst`, `million`, `records`, `stalled`. Can be given several times
 *   --rounds N    rounds of each generation of processes, default 5, 9 for the tables, and 8 for the service
 *   --millis N    length of a round, default 300, and 80 for the table
 *   --generations N   how often the processes are started anew, default as the scenario says
 *   --against DIR compares this package's rows with those of another checkout of it. `NAME=DIR` names it. The
 *                 service, `lists` and `large` take several, and the rest uses the first
 *   --json        the report as JSON on standard output
 *   --effect 3    measures the tables on Effect 3, in place of Effect 4
 *   --compiler    compares hits with and without Effect 4's schema compiler, in place of the tables
 *   --full        fourteen mixes of the service, in place of three
 *   --mix W,D,C,P mixes of the service: percent of writes, delay, callers and processes, as in `5/10,0,16,1`. Can be
 *                 given several times
 *   --contender A,B   the service's contenders, which are compared with the first. Can be given several times
 *   --warm-up N   requests to each of the service's processes before its first mix, default 2,000
 *   --max-bytes N the limit of the service's near caches, in place of the README's
 *   --profile DIR writes a CPU profile of each of the service's contenders in each mix
 *   --page        writes the tables into their pages, or the scenarios' results into the README beside this file
 *
 * Every contender has its own process, so that garbage collection in one does not pause another. They take turns in
 * short rounds, and ratios are medians of the rounds' ratios. CPU time is the client process's, including garbage
 * collection. The code that runs is the JavaScript that `tsc` emits.
 */
import { mkdir, mkdtemp, open, rm, writeFile } from "node:fs/promises"
import { cpus, loadavg, tmpdir, type } from "node:os"
import { basename, join, resolve } from "node:path"
import { pathToFileURL } from "node:url"
import { parseArgs } from "node:util"
import { NodeRuntime } from "@effect/platform-node"
import { Array as Arr, Console, Duration, Effect, Option, Schema, Scope } from "effect"
import * as Postgres from "../../support/postgres.js"
import { built, compiled, installPackages, root, scriptIn } from "./compile.js"
import { type Contender, type ContenderName, contenders } from "./contenders.js"
import * as Calls from "./guide/calls.js"
import type { Tables } from "./guide/cells.js"
import * as ColdStart from "./guide/coldStart.js"
import * as DriverReads from "./guide/driverReads.js"
import type { Options } from "./guide/measure.js"
import * as Mix from "./guide/mix.js"
import * as NearCaches from "./guide/nearCaches.js"
import * as Places from "./guide/places.js"
import * as Reads from "./guide/reads.js"
import * as Writes from "./guide/writes.js"
import * as Limits from "./limits/tables.js"
import { type Load, Round, Sample } from "./load.js"
import * as Micro from "./micro.js"
import * as Node from "./node.js"
import * as Page from "./page.js"
import { type ProcessError, type Script, script, version } from "./processes.js"
import * as Report from "./report.js"
import { headline, type Scenario, scenarios, serverLoads } from "./scenarios.js"
import * as Servers from "./servers.js"
import { taught } from "./service/caches/taught.js"
import * as Plan from "./service/plan.js"
import * as Service from "./service/table.js"

const { values: args } = parseArgs({
  options: {
    all: { type: "boolean", default: false },
    quick: { type: "boolean", default: false },
    only: { type: "string", multiple: true, default: [] },
    rounds: { type: "string" },
    millis: { type: "string" },
    generations: { type: "string" },
    against: { type: "string", multiple: true, default: [] },
    json: { type: "boolean", default: false },
    effect: { type: "string", default: "4" },
    compiler: { type: "boolean", default: false },
    full: { type: "boolean", default: false },
    mix: { type: "string", multiple: true, default: [] },
    contender: { type: "string", multiple: true, default: [] },
    profile: { type: "string" },
    "max-bytes": { type: "string" },
    "warm-up": { type: "string" },
    page: { type: "boolean", default: false }
  }
})
/** The other checkouts. One that is not given as `NAME=DIR` has the name of its folder. */
const others = args.against.map((text) => {
  const [, name, folder = text] = /^([^=/]+)=(.+)$/.exec(text) ?? []
  return { name: name ?? basename(resolve(folder)), folder: resolve(folder) }
})
const against = others[0]?.folder
/** The tables that `--only` can name, by whether they need PostgreSQL. */
const [ofPostgres, ofCache] = [
  ["service", "reads", "writes", "mix", "drivers", "request"],
  ["consistent", "lists", "large", "calls"]
]
const tables = [...ofPostgres, ...ofCache]
const isTable = !args.all && args.only.every((name) => tables.includes(name))
const rounds = Number(args.rounds ?? (args.quick ? 1 : isTable ? 9 : 5))
const millis = Number(args.millis ?? (isTable ? 80 : args.quick ? 100 : 300))
const generations = (usual = 1) => Number(args.generations ?? (args.quick ? 1 : against === undefined ? usual : 6))
/** CPU time that each contender uses to warm up before its rounds. */
const warmUpMillis = args.quick ? 50 : 1000

/** A real server's binary, if there is one. */
const v2Binary = process.env.GHOSTDB_BINS === undefined ? undefined : join(process.env.GHOSTDB_BINS, "ghostdb-v2")

const names = [
  ...[...scenarios, ...serverLoads].map(({ name }) => name),
  "redis",
  "server",
  "ring",
  "memory",
  "startup",
  "burst",
  "million",
  "records",
  "stalled"
]
const wanted = (name: string) => args.all || args.only.includes(name)

/** With `--json`, standard output has only the report. */
const log = args.json ? Console.error : Console.log

const printed: Array<string> = []
const print = (text: string) => {
  printed.push(text)
  return log(text)
}

const isInstalled = (name: string): boolean => {
  try {
    import.meta.resolve(name)
    return true
  } catch {
    return false
  }
}

const decodeRound = Schema.decodeUnknownSync(Round)
const decodeSample = Schema.decodeUnknownSync(Sample)

/** The measurements of one contender so far. */
interface Row extends Report.Row {
  readonly contender: ContenderName
  /** The compiled checkout that it runs from. */
  readonly from: string
  readonly samples: Array<Sample>
}

const cpu = `${cpus().length} × ${cpus()[0]?.model.trim()}`

const fail = (message: string) => {
  process.exitCode = 1
  return Console.error(message)
}

const runTable = Effect.gen(function* () {
  if (args.json) return yield* fail("--json needs --all, or --only with a scenario")
  if (args.effect !== "3" && args.effect !== "4") return yield* fail("--effect is 3 or 4")
  if (args.compiler && (args.effect === "3" || args.page || against !== undefined)) {
    return yield* fail("--compiler needs Effect 4, and takes neither --page nor --against")
  }
  const numbers = ["rounds", "warm-up", "max-bytes"] as const
  const invalid = numbers.find((name) => !(name === "warm-up" ? /^\d+$/ : /^[1-9]\d*$/).test(args[name] ?? "1"))
  if (invalid !== undefined) return yield* fail(`--${invalid} cannot be ${args[invalid]}`)
  const plan = Plan.of(
    args,
    others.map(({ name }) => name)
  )
  if (typeof plan === "string") return yield* fail(plan)
  if (args.page && args.profile !== undefined) return yield* fail("--page does not take --profile")
  const found = yield* version("redis-server", "--version")
  if (Option.isNone(found)) return yield* fail("the table needs redis-server; --all also measures without it")
  const isWanted = (part: string) => args.only.length === 0 || args.only.includes(part)
  const needsPostgres = !args.compiler && ofPostgres.some(isWanted)
  const postgres = needsPostgres && Postgres.isInstalled ? yield* Places.onPostgres : undefined
  if (needsPostgres && postgres === undefined) {
    yield* Console.log("PostgreSQL is not installed, so the tables of reads and writes are left out.\n")
    if (!ofCache.some(isWanted)) return yield* fail("nothing was measured")
  }

  const effect = args.effect === "3" ? 3 : 4
  const prepared = (checkout: string) =>
    Effect.tap(compiled(checkout, effect), (directory) =>
      postgres !== undefined && effect === 4 ? installPackages(directory) : Effect.void
    )
  const builds = new Map<string, string>()
  for (const { folder, name } of others) builds.set(name, yield* prepared(folder))
  const own = yield* prepared(root)
  builds.set(Plan.ownBuild, own)
  const options: Options = {
    own,
    against: others[0] && builds.get(others[0].name),
    generations: Number(args.generations ?? 1),
    rounds,
    millis,
    warmUpMillis: 1.5 * warmUpMillis
  }
  const servers = [
    found.value.replace(/^(\w+) server v=(\S+).*/i, "$1 $2"),
    ...(postgres === undefined ? [] : [`PostgreSQL ${postgres.version}`])
  ]
  const machine = `The servers ran on the same machine: ${cpu}, ${type()}, ${servers.join(", ")}, Node.js ${process.version}, Effect ${effect}.`
  if (args.compiler) return yield* Console.log(`${yield* Calls.ofCompiler(options)}\n\n${machine}`)

  const show = Effect.fnUntraced(function* ({ more, ofPage }: Tables) {
    for (const table of [ofPage, ...more]) yield* Console.log(`${table}\n`)
    if (args.page) Page.writeTable("guide", ofPage)
  })
  if (postgres !== undefined && isWanted("service")) {
    const { profile, quick } = args
    if (profile !== undefined) yield* Effect.promise(() => mkdir(profile, { recursive: true }))
    const rounds = Number(args.rounds ?? (quick ? 1 : 8))
    const warmUp = Number(args["warm-up"] ?? (quick ? 0 : 2000))
    const maxBytes = Number(args["max-bytes"] ?? taught.maxBytes)
    const { faults, ...tables } = yield* Service.make(postgres, { ...plan, builds, maxBytes, profile, rounds, warmUp })
    yield* show(tables)
    yield* Effect.forEach(faults, fail)
  }
  if (postgres !== undefined && isWanted("reads")) yield* show(yield* Reads.make(postgres, options))
  if (postgres !== undefined && isWanted("writes")) yield* show(yield* Writes.make(postgres, options))
  if (postgres !== undefined && isWanted("mix")) yield* show(yield* Mix.make(postgres, options))
  if (postgres !== undefined && isWanted("drivers")) yield* show(yield* DriverReads.make(postgres, options))
  if (postgres !== undefined && isWanted("request")) yield* show(yield* NearCaches.ofRequest(postgres, options))
  if (isWanted("consistent")) yield* show(yield* NearCaches.ofConsistent(options))
  const ofLimits = { builds, rounds, isQuick: args.quick }
  if (isWanted("lists")) yield* Console.log(`${yield* Limits.ofLists(ofLimits)}\n`)
  if (isWanted("large")) yield* Console.log(`${yield* Limits.ofLarge(ofLimits)}\n`)
  if (isWanted("calls")) yield* show(yield* Calls.make(options))
  if (args.only.length === 0) {
    // Each of these rounds takes five seconds a server.
    const ofNode = Node.tableOf(yield* Node.measure(yield* compiled(root), [Node.redis], Math.min(rounds, 3)))
    yield* Console.log(`${ofNode}\n`)
    if (args.page) Page.writeTable("lab", ofNode)
  }
  yield* Console.log(machine)
  if (args.page && postgres !== undefined) Page.writeMachine(machine)
}).pipe(Effect.scoped)

const runScenarios = Effect.gen(function* () {
  const unknown = args.only.find((name) => !names.includes(name))
  if (unknown !== undefined) {
    return yield* fail(`no scenario ${unknown}; there are ${names.join(", ")}, or else the tables ${tables.join(", ")}`)
  }

  const scope = yield* Effect.scope
  const directory = yield* compiled(root)
  const compiledScript = (name: string) => scriptIn(directory, name)
  const other = against === undefined ? undefined : yield* compiled(against)
  /** With another checkout, only the rows that `isCompared`, each followed by the same row of that checkout. */
  const withOrigin = <A extends object>(rows: ReadonlyArray<A>, isCompared: (row: A) => boolean) =>
    (other === undefined ? rows : rows.filter(isCompared)).flatMap((row) =>
      [directory, ...Arr.fromNullable(other)].map((from) => ({ ...row, from, samples: Arr.empty<Sample>() }))
    )
  const ofOther: { readonly contenders: object } =
    other === undefined
      ? { contenders }
      : yield* Effect.promise(() => import(pathToFileURL(scriptIn(other, "contenders")).href))
  const printResult = (result: Report.Result) => {
    const table = other === undefined ? Report.resultTable(result) : Report.comparisonTable(result, rounds)
    return Effect.as(print(`\n${result.title} (${result.name})\n\n${table}`), result)
  }
  const temporary = yield* Effect.acquireRelease(
    Effect.promise(() => mkdtemp(join(tmpdir(), "effect-ghostdb-bench-"))),
    (path) => Effect.promise(() => rm(path, { recursive: true, force: true }))
  )
  /** Acquires a resource once, when it is first needed. */
  const lazily = <A>(acquire: Effect.Effect<A, ProcessError, Scope.Scope>) =>
    Effect.cached(Scope.extend(acquire, scope))

  const versions = yield* Effect.all({
    nginx: version("nginx", "-v"),
    redis: version("redis-server", "--version"),
    memcached: version("memcached", "--version")
  })
  const canned = yield* lazily(Servers.canned(compiledScript("server")))
  const nodes = {
    nginx: Option.isSome(versions.nginx) ? yield* lazily(Servers.nginx(temporary)) : canned,
    canned,
    v2: yield* lazily(Servers.v2(v2Binary ?? "", temporary)),
    // Its contenders connect to their peer.
    redis: Effect.succeed<Servers.Nodes>({ take: () => [] }),
    embedded: yield* lazily(
      Effect.map(
        Servers.one(compiledScript("server"), "embedded"),
        ({ node }): Servers.Nodes => ({ take: () => [node] })
      )
    )
  }
  const peers = { redis: yield* lazily(Servers.redis), memcached: yield* lazily(Servers.memcached) }
  const missing = ({ peer }: Contender): string | undefined => {
    if (peer === undefined) return undefined
    if (Option.isNone(versions[peer.server])) return peer.server
    return isInstalled(peer.package) ? undefined : peer.package
  }

  const startClient = (load: Load, from = directory) =>
    Effect.tap(script(scriptIn(from, "client"), [JSON.stringify(load), String(warmUpMillis)]), ({ receive }) => receive)

  /** A row runs at the same time as that of another checkout, so that whatever disturbs the one disturbs the other. */
  const inTurns = <A, B, R>(rows: ReadonlyArray<A>, f: (row: A) => Effect.Effect<B, ProcessError, R>) =>
    Effect.forEach(Arr.chunksOf(rows, other === undefined ? 1 : 2), (together) =>
      Effect.forEach(together, f, { concurrency: "unbounded" })
    ).pipe(Effect.map((results) => results.flat()))

  /** The rounds of one generation of processes, which take turns. */
  const takeTurns = <A>(contenders: ReadonlyArray<A>, turn: (contender: A) => Effect.Effect<void, ProcessError>) =>
    Effect.gen(function* () {
      for (let round = 0; round < rounds; round++) {
        // Alternate the order, so that no contender always runs after the same other one.
        yield* inTurns(round % 2 === 0 ? contenders : Arr.reverse(contenders), turn)
      }
    })

  const runGeneration = (scenario: Scenario, rows: ReadonlyArray<Row>) =>
    Effect.gen(function* () {
      const { batch = 1, bytes, command, inFlight } = scenario
      const to = (yield* nodes[scenario.on]).take(bytes, scenario.nodes)
      const running = yield* inTurns(
        rows.filter((row) => row.missing === undefined),
        ({ contender, from, samples }) =>
          Effect.gen(function* () {
            const { peer }: Contender = contenders[contender]
            const peerPort = peer === undefined ? 0 : yield* peers[peer.server]
            const client = yield* startClient({ contender, command, batch, bytes, inFlight, nodes: to, peerPort }, from)
            return { samples, client }
          })
      )
      yield* takeTurns(running, ({ client, samples }) =>
        Effect.map(client.ask(millis), (sample) => void samples.push(decodeSample(sample)))
      )
    }).pipe(Effect.scoped)

  const runScenario = (scenario: Scenario) =>
    Effect.gen(function* () {
      const all = scenario.contenders.map((contender) => {
        const lacks = missing(contenders[contender])
        const { label } = contenders[contender]
        return { contender, label, ...(lacks === undefined ? {} : { missing: lacks }) }
      })
      const rows = withOrigin(
        all,
        ({ contender, label }) => label.startsWith("effect-ghostdb") && contender in ofOther.contenders
      )
      yield* Effect.replicateEffect(runGeneration(scenario, rows), generations(scenario.generations))
      return yield* printResult({ name: scenario.name, title: scenario.title, rows })
    })

  /** Measures the servers, which take turns under the same client. The CPU time is theirs. */
  const runServers = ({ batch, contender, inFlight, name, title }: (typeof serverLoads)[number]) =>
    Effect.gen(function* () {
      const own = (kind: "http" | "embedded" | "standalone" | "canned") => (from: string) =>
        Servers.one(scriptIn(from, "server"), kind)
      const all = [
        { contender: "http", label: "a node behind node:http", start: own("http") },
        { contender: "embedded", label: "the embedded node", start: own("embedded") },
        { contender: "standalone", label: "the node for production", start: own("standalone") },
        { contender: "canned", label: "canned replies: the client's limit", start: own("canned") },
        ...(v2Binary === undefined
          ? []
          : [{ contender: "v2", label: "a real server of version 2", start: () => nodes.v2 }])
      ]
      const rows = withOrigin(all, ({ contender }) => contender === "standalone")
      const generation = Effect.gen(function* () {
        const running = yield* inTurns(rows, ({ from, samples, start }) =>
          Effect.gen(function* () {
            const server = yield* start(from)
            const load = {
              contender,
              command: "get",
              batch,
              bytes: 40,
              inFlight,
              nodes: [server.node],
              peerPort: 0
            } as const
            return { samples, server, client: yield* startClient(load) }
          })
        )
        yield* takeTurns(running, ({ client, samples, server }) =>
          Effect.gen(function* () {
            const before = yield* server.cpu
            const sample = decodeRound(yield* client.ask(millis))
            const used = (yield* server.cpu) - before
            samples.push({ ...sample, cpuMicros: used / sample.operations })
          })
        )
      }).pipe(Effect.scoped)
      yield* Effect.replicateEffect(generation, generations(3))
      return yield* printResult({ name, title: `servers: ${title}; the CPU time is the server's`, rows })
    })

  const once = <A, I>(schema: Schema.Schema<A, I>, name: string, args: ReadonlyArray<string>, flags?: Array<string>) =>
    script(compiledScript(name), args, flags).pipe(
      Effect.flatMap(({ receive }) => receive),
      Effect.flatMap((message) => Effect.orDie(Schema.decodeUnknown(schema)(message))),
      Effect.scoped
    )
  const oneNode = Effect.map(nodes.nginx, (nodes) => nodes.take(headline.bytes, 1)[0] ?? "")

  const runMemory = Effect.gen(function* () {
    const silent = yield* Servers.one(compiledScript("server"), "silent")
    return yield* once(Micro.MemoryResult, "memory", [yield* oneNode, silent.node], ["--expose-gc"])
  }).pipe(Effect.scoped)

  const runStartup = Effect.gen(function* () {
    const nodesFile = join(temporary, "gdb.conf")
    const node = yield* oneNode
    yield* Effect.promise(() => writeFile(nodesFile, `${node}\n`))
    const entry = yield* Effect.promise(built)
    const all = yield* Effect.replicateEffect(once(Micro.StartupResult, "startup", [nodesFile, entry]), rounds)
    const of = (name: keyof Micro.StartupResult) => Report.median(all.map((result) => result[name]))
    return {
      importEffectMillis: of("importEffectMillis"),
      importMillis: of("importMillis"),
      firstLayerMillis: of("firstLayerMillis"),
      firstGetMillis: of("firstGetMillis"),
      layerMillis: of("layerMillis")
    }
  })

  /** A node with a million entries, which is then started again from its snapshot. */
  const runMillion = Effect.fnUntraced(function* (from: string) {
    const snapshot = join(temporary, `${basename(from)}.snapshot`)
    const start = script(scriptIn(from, "server"), ["million", snapshot])
    const port = ({ receive }: Script) =>
      Effect.flatMap(receive, (ports) => Effect.orDie(Schema.decodeUnknown(Schema.Tuple(Schema.Number))(ports)))
    const result = yield* Effect.scoped(
      Effect.gen(function* () {
        const [to] = yield* port(yield* start)
        return yield* once(Micro.MillionResult, "million", [`127.0.0.1:${to}`])
      })
    )
    const [time] = yield* Effect.timed(Effect.scoped(Effect.flatMap(start, port)))
    const [diskTime] = yield* Effect.timed(
      Effect.promise(async () => {
        const bytes = Buffer.alloc(1024 * 1024, "x")
        const file = await open(join(temporary, "disk"), "w")
        for (let written = 0; written < 1000; written++) await file.write(bytes)
        await file.sync()
        await file.close()
      })
    )
    return { ...result, readSeconds: Duration.toSeconds(time), diskSeconds: Duration.toSeconds(diskTime) }
  })

  const runRecords = Node.measure(
    directory,
    [
      ...(Option.isNone(versions.redis) ? [] : [Node.redis]),
      ...(v2Binary === undefined
        ? []
        : [{ server: "a real server of version 2", kind: "ghostdb" as const, start: nodes.v2 }])
    ],
    rounds
  )

  const runStalled = Effect.forEach([20_000, 100_000], (puts) =>
    Effect.map(
      once(Micro.StalledResult, "stalled", [String(puts)], ["--expose-gc", "--max-old-space-size=2048"]),
      (result) => ({ puts, ...result })
    )
  )

  /** With the nodes in their own processes, and in the client's process. */
  const runBurst = Effect.gen(function* () {
    const separate = yield* Effect.replicateEffect(Servers.one(compiledScript("server"), "embedded"), 3)
    const nodes = separate.map(({ node }) => node)
    const burst = (nodes: ReadonlyArray<string>) => once(Micro.BurstResult, "burst", nodes, ["--expose-gc"])
    return [
      { nodes: "nodes in other processes", ...(yield* burst(nodes)) },
      { nodes: "nodes in the same process", ...(yield* burst([])) }
    ]
  }).pipe(Effect.scoped)

  const machine = {
    date: new Date().toISOString().slice(0, 10),
    cpu,
    system: type(),
    node: process.version,
    servers: Object.values(versions).flatMap(Option.toArray),
    loadBefore: loadavg()[0] ?? 0
  }
  yield* print(
    `${machine.cpu}, ${machine.system}, Node.js ${machine.node}; ${rounds} rounds of ${millis} ms; load average before ${machine.loadBefore.toFixed(2)}`
  )
  for (const [name, found] of Object.entries(versions)) {
    yield* print(Option.getOrElse(found, () => `${name}: missing`))
  }
  if (v2Binary === undefined) yield* print("GHOSTDB_BINS is not set: no real server is measured")
  if (Option.isNone(versions.nginx))
    yield* print("nginx is missing: a socket server with canned replies takes its place")

  const results = yield* Effect.forEach(
    scenarios.filter(
      ({ name, on }) => (wanted(name) || (on === "redis" && wanted("redis"))) && (on !== "v2" || v2Binary !== undefined)
    ),
    runScenario
  )
  const server = yield* Effect.forEach(
    serverLoads.filter(({ name }) => wanted("server") || wanted(name)),
    runServers
  )
  const ring = wanted("ring") ? yield* once(Micro.RingResult, "ring", []) : undefined
  if (ring !== undefined) yield* print(`\nring lookups (ring)\n\n${Report.ringTable(ring)}`)
  const memory = wanted("memory") ? yield* runMemory : undefined
  if (memory !== undefined) yield* print(`\n${Report.memoryTable(memory)}`)
  const startup = wanted("startup") ? yield* runStartup : undefined
  if (startup !== undefined) {
    yield* print(`\n${Report.startupTable(startup)}`)
    const hasRedis = Option.isSome(versions.redis)
    yield* print(`\n${hasRedis ? yield* ColdStart.make(rounds) : "redis-server is missing: cold starts are left out"}`)
  }
  const bursts = wanted("burst") ? yield* runBurst : undefined
  if (bursts !== undefined) yield* print(`\n${Report.burstTable(bursts)}`)
  const million = wanted("million") ? yield* runMillion(directory) : undefined
  if (million !== undefined) yield* print(`\n${Report.millionTable(million)}`)
  if (million !== undefined && other !== undefined) {
    yield* print(`\nthe other checkout\n\n${Report.millionTable(yield* runMillion(other))}`)
  }
  const records = wanted("records") || wanted("server") ? yield* runRecords : undefined
  if (records !== undefined) yield* print(`\n${Node.tableOf(records)}`)
  const stalled = wanted("stalled") ? yield* runStalled : undefined
  if (stalled !== undefined) yield* print(`\n${Report.stalledTable(stalled)}`)

  const report: Report.Report = {
    results: [...results, ...server],
    ...(ring === undefined ? {} : { ring }),
    ...(memory === undefined ? {} : { memory }),
    ...(startup === undefined ? {} : { startup }),
    ...(bursts === undefined ? {} : { bursts }),
    ...(million === undefined ? {} : { million }),
    ...(stalled === undefined ? {} : { stalled })
  }
  yield* print(`\nload average after ${(loadavg()[0] ?? 0).toFixed(2)}`)
  if (args.page) yield* Effect.sync(() => Page.writeResults(printed.join("\n")))
  if (args.json) {
    const rows = report.results.map((result) => ({
      ...result,
      rows: result.rows.map((row) => ({ ...row, median: Report.summary(row) }))
    }))
    yield* Console.log(JSON.stringify({ ...machine, rounds, millis, ...report, results: rows, records }, undefined, 2))
  }
}).pipe(Effect.scoped)

NodeRuntime.runMain(isTable ? runTable : runScenarios)
