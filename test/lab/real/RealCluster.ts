/**
 * Real servers, each in its own network namespace and with its own home, on a bridge that the tests' process can reach.
 * The scope ends what it started: processes by their ids, namespaces by their names.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { homedir, tmpdir } from "node:os"
import { join } from "node:path"
import { Array as Arr, Effect, Schedule, Schema, type Scope } from "effect"
import type { Dialect } from "effect-ghostdb"

const bins = process.env.GHOSTDB_BINS ?? ""
const outer = process.env.GHOSTDB_NAMESPACE ?? ""

/** The versions whose server binaries are available. */
export const versions: ReadonlyArray<Dialect> = (["v1", "v2", "raft"] as const).filter((version) =>
  (process.env.GHOSTDB_VERSIONS ?? "").split(",").includes(version)
)

/**
 * The servers whose binaries are available, with their dialects, and the package's own node: they all serve any client.
 */
export const servers: ReadonlyArray<{ readonly server: Server; readonly dialect: Dialect }> = [
  ...versions.map((version) => ({ server: version, dialect: version })),
  { server: "own", dialect: "v2" }
]

/** A published server by its version, or `ghostdb serve`. */
export type Server = Dialect | "own"

/** One server of the cluster. */
export interface RealNode {
  /** As a nodes file names it: only the host, because every real server listens on 7991. */
  readonly address: string
  /** Kills the process, as in a crash. Its data in memory is lost. */
  readonly kill: Effect.Effect<void>
  /** Starts it again, empty, and waits until it listens. A raft member rejoins its group. */
  readonly start: Effect.Effect<void>
  /** Kills the process and restarts it at once, empty, with the arguments of its first start, as a supervisor does. */
  readonly restart: Effect.Effect<void>
  /** Suspends the process: its connections stay open but do not answer. */
  readonly freeze: Effect.Effect<void>
  readonly thaw: Effect.Effect<void>
  /** The memory of the process, in MiB. */
  readonly memory: Effect.Effect<number>
  /** Whether the process still runs. */
  readonly isRunning: Effect.Effect<boolean>
  /** Disconnects the node from the network: nothing reaches it, and no connection is closed. */
  readonly unplug: Effect.Effect<void>
  readonly plug: Effect.Effect<void>
  /** Drops all packets between the node and these others. The client can still reach it. */
  readonly cutFrom: (others: ReadonlyArray<RealNode>) => Effect.Effect<void>
  readonly mend: Effect.Effect<void>
}

const sh = (command: string, ...args: ReadonlyArray<string>) =>
  Effect.sync(() => void execFileSync(command, args, { stdio: "pipe" }))

const ip = (...args: ReadonlyArray<string>) => sh("ip", ...args)

let count = 0

/** Posts a request directly, without the client, and returns the server's reply. */
export const post = (address: string, command: string, body = "{}") =>
  Effect.tryPromise(async () => {
    const reply = await fetch(`http://${address}:7991/${command}`, {
      method: "POST",
      body,
      signal: AbortSignal.timeout(1000)
    })
    return await reply.text()
  })

/** Retries until there is an answer. */
const soon = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A> =>
  Effect.orDie(Effect.retry(effect, Schedule.spaced("50 millis").pipe(Schedule.upTo({ duration: "20 seconds" }))))

const Leader = Schema.fromJsonString(Schema.Struct({ Message: Schema.TemplateLiteral([Schema.String, ":11000"]) }))

const Done = Schema.fromJsonString(Schema.Struct({ Message: Schema.Literal("OK") }))

/** The members that act as leader. A leader that was cut off still does, until it notices. */
export const ruling = (nodes: ReadonlyArray<RealNode>): Effect.Effect<ReadonlyArray<string>> =>
  Effect.map(
    Effect.forEach(
      nodes,
      ({ address }) =>
        Effect.option(Effect.as(Effect.flatMap(post(address, "nodeSize"), Schema.decodeEffect(Done)), address)),
      { concurrency: "unbounded" }
    ),
    Arr.getSomes
  )

/** The leader's address, according to one of these raft members. */
const leaderOf = (members: Iterable<string>): Effect.Effect<string> =>
  soon(
    Effect.firstSuccessOf(
      Array.from(members, (member) => Effect.flatMap(post(member, "getLeader"), Schema.decodeUnknownEffect(Leader)))
    ).pipe(Effect.map(({ Message }) => Message.slice(0, -":11000".length)))
  )

const raftArguments = (address: string, starts: number, members: ReadonlyArray<string>) => {
  const others = members.filter((member) => member !== address)
  // Each start makes a new member of the group, because the old one's state was lost with its home.
  const args = ["-http", `${address}:7991`, "-raft", `${address}:11000`, "-id", `${address}#${starts}`]
  return others.length === 0
    ? Effect.succeed(args)
    : Effect.map(leaderOf(others), (leader) => [...args, "-join", `${leader}:7991`])
}

/**
 * The servers' defaults, except that periodic work happens every second, and that nodes hold as many entries as given.
 */
const quickConfiguration = (keyspaceSize: number) =>
  JSON.stringify({
    KeyspaceSize: keyspaceSize,
    SysMetricInterval: 1,
    AppMetricInterval: 1,
    SnitchMetricInterval: 1,
    WatchdogMetricInterval: 1,
    DefaultTTL: -1,
    CrawlerInterval: 1,
    SnapshotInterval: 3600,
    EntryTimestamp: true
  })

/** Where v1 servers look for their configuration, below the folder in which they are started. */
const v1Configuration = "github.com/ghostdb/ghostdb-cache-node/config"

/** A command that gives the servers their own configuration in `/etc`, where they also look for their user's home. */
const configure = (configuration: string) =>
  [
    "mount -t tmpfs none /etc",
    "mkdir /etc/ghostdb",
    `printf %s '${configuration}' >/etc/ghostdb/ghostdbConf.json`,
    `printf 'root:x:0:0::${homedir()}:/bin/sh\\n' >/etc/passwd`
  ].join(" && ")

/** The package's own node, as an operator starts it. It needs no token, since only the tests reach its network. */
const ownCommand = (address: string) => [
  process.execPath,
  process.env.GHOSTDB_COMMAND ?? "",
  ...["serve", "--nodes", "1", "--host", address, "--open", "--memory", "512m"]
]

const makeNode = Effect.fnUntraced(function* (
  version: Server,
  configuration: string | undefined,
  /** The current members of a raft group. */
  members: () => ReadonlyArray<string>
): Effect.fn.Return<RealNode, never, Scope.Scope> {
  const id = ++count
  const namespace = `${outer}n${id}`
  const address = `192.0.2.${id}`
  const [link, end] = [`n${id}`, "node"]
  const base = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-real-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
  )
  yield* Effect.acquireRelease(ip("netns", "add", namespace), () => ip("netns", "del", namespace))
  // Deleting the namespace also deletes the link, but later, when another test may already need its name.
  yield* Effect.acquireRelease(
    ip("-n", outer, "link", "add", link, "type", "veth", "peer", "name", end, "netns", namespace),
    () => ip("-n", outer, "link", "del", link)
  )
  yield* ip("-n", outer, "link", "set", link, "master", "nodes", "up")
  yield* ip("-n", namespace, "addr", "add", `${address}/24`, "dev", end)
  yield* ip("-n", namespace, "link", "set", end, "up")
  yield* ip("-n", namespace, "link", "set", "lo", "up")

  let child: ChildProcess | undefined
  let starts = 0
  let first: ReadonlyArray<string> | undefined
  const run = Effect.fnUntraced(function* (again: ReadonlyArray<string> | undefined) {
    // A new home for each start, because the servers read what an earlier one has left there.
    const home = join(base, String(++starts))
    mkdirSync(join(home, ".config", "ghostdb"), { recursive: true })
    const bin = version === "own" ? ownCommand(address) : [join(bins, `ghostdb-${version}`)]
    const args = again ?? (version === "raft" ? yield* raftArguments(address, starts, members()) : [])
    first ??= args
    const folder = version === "raft" ? [join(home, "raft")] : []
    // The servers keep their files in the user's home, and ignore HOME.
    const configured = configuration === undefined ? "" : `${configure(configuration)} && `
    if (configuration !== undefined) {
      mkdirSync(join(home, v1Configuration), { recursive: true })
      writeFileSync(join(home, v1Configuration, "ghost_conf.json"), configuration)
    }
    const script = `${configured}mount --bind "$0" "${homedir()}" && cd "$0" && exec "$@"`
    const command = [
      "netns",
      "exec",
      namespace,
      "unshare",
      "--mount",
      "sh",
      "-c",
      script,
      home,
      ...bin,
      ...args,
      ...folder
    ]
    child = spawn("ip", command, { stdio: "ignore" })
    yield* soon(post(address, "ping"))
  })
  const kill = Effect.promise(async () => {
    const running = child
    child = undefined
    if (running === undefined || running.exitCode !== null || running.signalCode !== null) return
    const ended = once(running, "exit")
    running.kill("SIGKILL")
    await ended
  })
  const start = run(undefined)
  yield* Effect.acquireRelease(start, () => kill)
  const signal = (name: "SIGSTOP" | "SIGCONT") => Effect.sync(() => void child?.kill(name))
  return {
    address,
    kill,
    start,
    restart: Effect.andThen(
      kill,
      Effect.suspend(() => run(first))
    ),
    freeze: signal("SIGSTOP"),
    thaw: signal("SIGCONT"),
    memory: Effect.sync(() => {
      const status = readFileSync(`/proc/${child?.pid}/status`, "utf8")
      return Number(/VmRSS:\s+(\d+)/.exec(status)?.[1]) / 1024
    }),
    isRunning: Effect.sync(() => child !== undefined && child.exitCode === null && child.signalCode === null),
    unplug: ip("-n", outer, "link", "set", link, "down"),
    plug: ip("-n", outer, "link", "set", link, "up"),
    cutFrom: (others) =>
      Effect.forEach(others, (other) => ip("-n", namespace, "route", "add", "blackhole", `${other.address}/32`), {
        discard: true
      }),
    mend: Effect.ignore(ip("-n", namespace, "route", "flush", "type", "blackhole"))
  }
})

/**
 * Starts `size` nodes of one version, and waits until they listen. The first node of a raft group is its first leader.
 * They end with the scope. With `isQuick`, nodes expire entries and record metrics every second, and have room for
 * `keyspaceSize` entries.
 */
export const make = Effect.fnUntraced(function* (
  version: Server,
  size: number,
  isQuick = false,
  keyspaceSize = 65536
): Effect.fn.Return<ReadonlyArray<RealNode>, never, Scope.Scope> {
  const nodes: Array<RealNode> = []
  const addresses = () => nodes.map(({ address }) => address)
  const configuration = isQuick ? quickConfiguration(keyspaceSize) : undefined
  for (let i = 0; i < size; i++) nodes.push(yield* makeNode(version, configuration, addresses))
  if (version === "raft") yield* leaderOf(addresses())
  return nodes
})
