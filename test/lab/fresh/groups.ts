/** Redis under Sentinel and in a Cluster, and the troubles that such groups go through once each. */
import { Effect, type Scope } from "effect"
import * as Servers from "../../redis/servers.ts"
import { poll } from "../../support/until.ts"

const { call, idOf, inSync, kill, untilReply } = Servers

type Server = Servers.Server
type Step = Effect.Effect<unknown, unknown, Scope.Scope>

/** One trouble. */
export interface Episode {
  readonly name: string
  /** Lasts until the servers serve all keys again. */
  readonly run: Step
  /** Brings back the servers that the trouble has cost, once its effect has been measured. */
  readonly heal?: Step
  /** Whether a server may lose writes, which is a stated exception until they are repaired. */
  readonly losesWrites?: boolean
  /** Whether a shard is away, during which few reads may be slow. */
  readonly isOutage?: boolean
}

export interface Troubled {
  readonly options: Servers.Group["options"]
  readonly episodes: ReadonlyArray<Episode>
}

/** A server that does not answer for this many milliseconds is replaced. */
const timeout = 5000

const fieldOf = (server: Server, field: string) =>
  Effect.map(call(server, "info"), (info) => new RegExp(`^${field}:(.*)`, "m").exec(String(info))?.[1] ?? "")

const hasRole = (server: Server, role: "master" | "slave") => untilReply(server, ["role"], new RegExp(`^${role}`))

const freeze = ({ child }: Server, isReplaced: Step) =>
  Effect.suspend(() => {
    child.kill("SIGSTOP")
    return Effect.ensuring(
      Effect.delay(isReplaced, "20 seconds"),
      Effect.sync(() => child.kill("SIGCONT"))
    )
  })

/** Another program fills the masters, which evict for 20 seconds. */
const fill = (masters: () => ReadonlyArray<Server>, all: () => ReadonlyArray<Server>): Episode => ({
  name: "full",
  run: Effect.gen(function* () {
    for (const server of all()) {
      const limit = Number(yield* fieldOf(server, "used_memory")) + 1e6
      const backlog = ["repl-backlog-size", 65_536]
      yield* call(server, "config", "SET", ...backlog, "maxmemory-policy", "allkeys-lru", "maxmemory", limit)
    }
    const filler = "x".repeat(12_000)
    for (let i = 0, end = performance.now() + 20_000; performance.now() < end; i++) {
      // In a Cluster, only the key's master takes it.
      for (const { client } of masters())
        yield* Effect.ignore(Effect.tryPromise(() => client.set(`filler:${i}`, filler)))
      yield* Effect.sleep("10 millis")
    }
    if ((yield* fieldOf(masters()[0]!, "evicted_keys")) === "0")
      return yield* Effect.die(new Error("nothing was evicted"))
  }),
  heal: Effect.suspend(() => Effect.forEach(all(), (server) => call(server, "config", "SET", "maxmemory", 0)))
})

/** A master and two replicas under three Sentinels. */
export const underSentinel: Effect.Effect<Troubled, unknown, Scope.Scope> = Effect.gen(function* () {
  let master = yield* Servers.start(yield* Servers.freePort, "--repl-diskless-sync-delay", "0")
  let replicas = [yield* Servers.replicaOf(master), yield* Servers.replicaOf(master)]
  let former = master
  const times = [`sentinel down-after-milliseconds main ${timeout}`, `sentinel failover-timeout main ${2 * timeout}`]
  const sentinels = yield* Effect.replicateEffect(Servers.sentinelOf(master.port, ...times), 3)
  const settled = Effect.gen(function* () {
    for (const replica of replicas) yield* inSync(replica)
    for (const sentinel of sentinels) {
      yield* untilReply(sentinel, ["info", "sentinel"], new RegExp(`:${master.port},slaves=2,sentinels=3`))
    }
  })
  yield* settled

  const replaced = Effect.gen(function* () {
    const named = Effect.suspend(() => call(sentinels[0]!, "sentinel", "get-master-addr-by-name", "main"))
    const portOf = (reply: unknown) => Number((reply as ReadonlyArray<string>)[1])
    const port = portOf(yield* poll(named, (reply) => portOf(reply) !== master.port))
    former = master
    master = replicas.find((replica) => replica.port === port)!
    replicas = [...replicas.filter((replica) => replica !== master), former]
  })
  const failOver = Effect.andThen(
    poll(Effect.isSuccess(Effect.tryPromise(() => sentinels[0]!.client.call("sentinel", "failover", "main"))), Boolean),
    replaced
  )
  const startAsReplica = Effect.fnUntraced(function* ({ port }: Server) {
    const again = yield* Servers.replicaOf(master, port)
    replicas = replicas.map((replica) => (replica.port === port ? again : replica))
  })
  const restart = (server: Server) =>
    Effect.andThen(kill(server, "SIGTERM"), Effect.delay(startAsReplica(server), 1000))
  const demoted = Effect.suspend(() => hasRole(former, "slave"))

  const rolling = Effect.gen(function* () {
    yield* Effect.forEach(replicas, restart)
    for (const [at, sentinel] of sentinels.entries()) {
      yield* kill(sentinel, "SIGTERM")
      sentinels[at] = yield* Effect.delay(Servers.restart(sentinel), 1000)
    }
    yield* failOver
    yield* restart(former)
  })
  const episodes: ReadonlyArray<Episode> = [
    { name: "planned", losesWrites: true, run: failOver, heal: Effect.andThen(demoted, settled) },
    {
      name: "kill",
      losesWrites: true,
      run: Effect.suspend(() => Effect.andThen(kill(master), replaced)),
      heal: Effect.suspend(() => Effect.andThen(startAsReplica(former), settled))
    },
    {
      name: "freeze",
      losesWrites: true,
      run: Effect.suspend(() => freeze(master, replaced)),
      heal: Effect.andThen(demoted, settled)
    },
    { name: "rolling", losesWrites: true, run: rolling, heal: settled },
    fill(
      () => [master],
      () => [master, ...replicas]
    )
  ]
  return { options: { url: sentinels.map(Servers.urlOf), sentinel: "main" }, episodes }
})

interface Shard {
  master: Server
  replica: Server
}

/** Three masters with a replica each. The others go on when a shard is away. With `host`, they are known by that name. */
export const threeShards = Effect.fnUntraced(function* (
  host?: string
): Effect.fn.Return<Troubled, unknown, Scope.Scope> {
  const naming = host ? ["--cluster-announce-hostname", host, "--cluster-preferred-endpoint-type", "hostname"] : []
  const settings = ["--cluster-require-full-coverage", "no", "--cluster-allow-replica-migration", "no", ...naming]
  const { options, servers } = yield* Servers.cluster(timeout, ...settings)
  const shards: Array<Shard> = []
  for (const replica of servers.slice(3)) {
    yield* inSync(replica)
    const port = Number(yield* fieldOf(replica, "master_port"))
    shards.push({ master: servers.find((server) => server.port === port)!, replica })
  }
  const [first, second] = shards as [Shard, Shard]
  const masters = () => shards.map(({ master }) => master)
  const all = () => shards.flatMap(({ master, replica }) => [master, replica])

  const replaced = Effect.fnUntraced(function* (shard: Shard) {
    yield* hasRole(shard.replica, "master")
    Object.assign(shard, { master: shard.replica, replica: shard.master })
  })
  /** A replica gives a manual failover up after five seconds, which a busy machine may need. It is then asked again. */
  const promote = Effect.fnUntraced(function* (shard: Shard) {
    const { replica } = shard
    const ask = Effect.ignore(Effect.tryPromise(() => replica.client.cluster("FAILOVER")))
    yield* Effect.raceFirst(replaced(shard), Effect.forever(Effect.andThen(ask, Effect.sleep("6 seconds"))))
  })
  const startReplica = Effect.fnUntraced(function* (shard: Shard) {
    shard.replica = yield* Servers.restart(shard.replica)
    yield* inSync(shard.replica)
  })
  const restartReplica = (shard: Shard) =>
    Effect.suspend(() => Effect.andThen(kill(shard.replica, "SIGTERM"), Effect.delay(startReplica(shard), 1000)))

  const rolling = Effect.forEach(shards, (shard) =>
    Effect.all([restartReplica(shard), Effect.delay(promote(shard), 2500), Effect.delay(restartReplica(shard), 1000)])
  )

  /** Moves slots with their keys, as `redis-cli --cluster reshard` does. */
  const migrate = Effect.fnUntraced(function* (from: Server, to: Server, slots: ReadonlyArray<number>) {
    const [source, target] = [yield* idOf(from), yield* idOf(to)]
    for (const slot of slots) {
      yield* call(to, "cluster", "SETSLOT", slot, "IMPORTING", source)
      yield* call(from, "cluster", "SETSLOT", slot, "MIGRATING", target)
      yield* Effect.sleep("100 millis")
      while (true) {
        const keys = (yield* call(from, "cluster", "GETKEYSINSLOT", slot, 100)) as ReadonlyArray<string>
        if (keys.length === 0) break
        yield* call(from, "migrate", "127.0.0.1", to.port, "", 0, 5000, "REPLACE", "KEYS", ...keys)
      }
      yield* Effect.sleep("100 millis")
      for (const { client } of new Set([to, from, ...masters()])) {
        // A node that has lost its last slot may be a replica already.
        yield* Effect.ignore(Effect.tryPromise(() => client.cluster("SETSLOT", slot, "NODE", target)))
      }
    }
  })
  /** Moves slots in one step, which Valkey can from version 9 on. */
  const migrateAtOnce = Effect.fnUntraced(function* (from: Server, to: Server, slots: ReadonlyArray<number>) {
    const ranges = slots.flatMap((slot) => [slot, slot])
    yield* call(from, "cluster", "MIGRATESLOTS", "SLOTSRANGE", ...ranges, "NODE", yield* idOf(to))
    const isThere = (reply: unknown) =>
      (reply as ReadonlyArray<[number, number, [string, number]]>).some(
        ([low, high, [, port]]) => low <= slots[0]! && slots[0]! <= high && port === to.port
      )
    yield* poll(call(from, "cluster", "SLOTS"), isThere)
  })
  /** Adds a master, gives it the slots in which one shard has keys, passes those on to another shard, and removes it. */
  const reshard = Effect.fnUntraced(function* (move: typeof migrate, from: Shard, to: Shard) {
    const added = yield* Servers.member(timeout, settings)
    yield* Servers.meet(added, all())
    yield* Servers.ready([added])
    const keys = (yield* call(from.master, "keys", "*")) as ReadonlyArray<string>
    const slots = yield* Effect.forEach(keys, (key) => Effect.map(call(from.master, "cluster", "KEYSLOT", key), Number))
    const some = [...new Set(slots)].slice(0, 20)
    if (some.length === 0) return yield* Effect.die(new Error("the shard has no keys"))
    yield* move(from.master, added, some)
    yield* Effect.delay(move(added, to.master, some), "6 seconds")
    const id = yield* Effect.delay(idOf(added), "2 seconds")
    for (const node of all()) yield* call(node, "cluster", "FORGET", id)
    yield* kill(added, "SIGTERM")
  })
  const away = Effect.gen(function* () {
    yield* kill(second.replica)
    yield* call(second.master, "save")
    yield* kill(second.master)
    second.master = yield* Effect.delay(Servers.restart(second.master), "1 minute")
  })
  const hasAtomicMoves = Number.parseInt(yield* fieldOf(first.master, "valkey_version"), 10) >= 9
  const episodes: ReadonlyArray<Episode> = [
    { name: "planned", losesWrites: true, run: promote(first), heal: Effect.suspend(() => inSync(first.replica)) },
    {
      name: "kill",
      losesWrites: true,
      run: Effect.suspend(() => Effect.andThen(kill(first.master), replaced(first))),
      heal: startReplica(first)
    },
    {
      name: "freeze",
      losesWrites: true,
      run: Effect.suspend(() => freeze(first.master, replaced(first))),
      heal: Effect.suspend(() => inSync(first.replica))
    },
    { name: "rolling", losesWrites: true, run: rolling },
    { name: "away", losesWrites: true, isOutage: true, run: away, heal: startReplica(second) },
    { name: "reshard", run: reshard(migrate, first, second) },
    ...(hasAtomicMoves ? [{ name: "atomic", run: reshard(migrateAtOnce, second, first) }] : []),
    fill(masters, all)
  ]
  const url = host ? servers.map(({ port }) => `redis://${host}:${port}`) : options.url
  return { options: { ...options, url }, episodes }
})
