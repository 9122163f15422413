/** Lets a trouble happen at its time, and records what it may do: whom it disturbs, which keys, and what it loses. */
import * as KeyVersion from "../../../src/core/ring/KeyVersion.ts"
import type { Process } from "../simulation/Process.ts"
import { phase } from "../simulation/VirtualTime.ts"
import type { Disturbance, Entry, History, Strikes, Target } from "./History.ts"
import type { Loop } from "./Loop.ts"
import {
  effective,
  type Namespace,
  namespaces,
  type Program,
  prefixOf,
  recoveryTime,
  type Trouble,
  tagOfStore
} from "./Program.ts"
import type { Servers } from "./Servers.ts"

/** The run that has the trouble. */
interface World {
  readonly history: History
  readonly loop: Loop
  readonly processes: ReadonlyArray<Process>
  /** Each client's function that starts reads of a key which no program uses. */
  readonly floods: ReadonlyArray<(key: string) => void>
  entryOf(tenant: number, store: number, key: number, namespace: Namespace | undefined): Entry
  say(who: string, line: string): void
}

/** In a congestion, the delay of replies grows by so much of the time that passes, and reads begin at this interval. */
const [delayPerMilli, floodInterval] = [0.75, 20]

/** Whether a key on a server is that of an entry, of its lock, or of a tag's version, for any tenant. */
const isKeyOf = ({ stores }: Program, { entry, tag }: Target, key: string): boolean => {
  const [inNamespace = "", namespace] = /.namespace:(.):/.exec(key) ?? []
  const name = key.replace(inNamespace, "")
  const prefixAt = (store: number) => prefixOf(store, stores[store] ?? {})
  if (entry !== undefined) {
    const [, rest] = name.split(prefixAt(entry.store))
    // R13: a tenant's entry follows the version of its key outside, unless its store has the option `namespace`.
    const isFollowed = entry.options.namespace === undefined && namespace === undefined && KeyVersion.is(name)
    const isOfOwner = entry.owner === "common" || entry.owner === namespace || isFollowed
    return isOfOwner && rest?.includes(`${entry.key}`) === true
  }
  if (tag === undefined) return true
  const cleared = [0, 1, 2].find((store) => tagOfStore(store) === tag)
  return name.endsWith(cleared === undefined ? `\u0001tag:${tag}` : `\u0001prefix:${prefixAt(cleared)}`)
}

/** The judges ask when the run is over, and so when all keys are known. */
const strikesOf = (program: Program, { keysOf }: Servers, node: number | undefined): Strikes | undefined => {
  if (node === undefined || keysOf === undefined || !program.server.isCluster) return undefined
  let keys: Readonly<Record<"own" | "all", ReadonlyArray<string>>> | undefined
  return (target, tenant) => {
    keys ??= { own: keysOf(node), all: keysOf(undefined) }
    const isMeant = (name: string) => !name.startsWith(`tenant-${1 - tenant}:`) && isKeyOf(program, target, name)
    // The node of an entry is unknown if no request for it has ever arrived.
    return keys.own.some(isMeant) || (target.entry !== undefined && !keys.all.some(isMeant))
  }
}

export const schedule = (world: World, servers: Servers, trouble: Trouble): void => {
  const { history, loop } = world
  const { program } = history
  const { at, node } = trouble
  const lasts = "lasts" in trouble ? trouble.lasts : 0
  const ends = at + lasts
  const until = ends + (lasts < 1000 ? 1000 : recoveryTime)
  const client = "client" in trouble ? trouble.client % program.clients.length : 0
  const process = world.processes[client]!
  const strikes = strikesOf(program, servers, node)
  const loses = (target: Target, ended = at) =>
    history.changes.push({
      ...target,
      strikes,
      name: trouble.is,
      keepsStale: false,
      isInTransaction: false,
      after: [],
      began: at,
      ended,
      isDone: false
    })
  const disturbs = (more: Partial<Disturbance>) => history.disturbances.push({ from: at, until, strikes, ...more })
  // A client that may not ask for `INFO` cannot tell a new connection from a restart.
  const isRepaired = program.server.refusesInfo === true

  loop.at(at, () => world.say("world", JSON.stringify(trouble)))
  switch (trouble.is) {
    case "eviction":
    case "foreign text": {
      const { key, store, tag } = { tag: undefined, ...trouble }
      const targets: ReadonlyArray<Target> =
        tag !== undefined
          ? [{ tag }]
          : store === undefined
            ? [{}]
            : key === undefined
              ? [{ tag: tagOfStore(store) }]
              : [0, 1].flatMap((tenant) =>
                  [undefined, ...namespaces].map((namespace) => ({
                    entry: world.entryOf(tenant, store, key, namespace)
                  }))
                )
      for (const target of targets) loses(target)
      const matches = (name: string) =>
        targets.some((target) => isKeyOf(program, target, name) && !(target.entry && name.includes("\u0001lock:")))
      const isRead = store !== undefined && effective(program.stores[store] ?? {}).onDecodeError === "miss"
      loop.at(at, () =>
        trouble.is === "eviction" ? servers.evict(matches, node) : isRead && servers.garble?.(matches)
      )
      return
    }
    case "reset":
      disturbs({ isRepaired })
      loop.at(at, () => servers.reset(node))
      return
    case "lag":
      history.lags.push({ from: at, until: ends + trouble.delay, client, delay: trouble.delay })
      loop.at(at, () => loop.at(ends, servers.lag(process, node, trouble.delay)))
      return
    case "congestion": {
      const longest = lasts * delayPerMilli
      history.lags.push({ from: at, until: ends + longest, client, delay: longest })
      disturbs({ client, until: until + longest })
      for (let time = at; time < ends; time += floodInterval) {
        loop.at(time, () => loop.at(ends, servers.lag(process, node, floodInterval * delayPerMilli)))
        process.after(time, phase.timer, () => world.floods[client]?.(`${time}`))
      }
      return
    }
    case "stall": {
      const { delay } = trouble
      history.stalls.push({ from: at, until: ends + (delay ?? 0), client, delay })
      servers.channels.stalls.push({ process, node, from: at, until: ends, delay })
      return
    }
    case "pause":
      disturbs({ client })
      loop.at(at, () => process.stall(lasts))
      return
    case "cut": {
      const isPartition = program.server.isCluster === true && program.clients[client]?.failover === undefined
      disturbs({ client, isPartition, isRepaired, fallingBack: isPartition ? [client] : [] })
      loop.at(at, () => loop.at(ends, servers.cut(process, node)))
      return
    }
    case "unlisted":
      // The node returns to the list as it was before, like a Redis from its snapshot.
      disturbs({ rollsBackAt: ends, strikes: undefined })
      loop.at(at, () => loop.at(ends, servers.unlist?.(node) ?? (() => {})))
      return
    case "restart": {
      const isLossy = trouble.loses !== undefined
      if (program.server.kind === "redis") {
        const from = at - (trouble.loses ?? 0)
        disturbs({ from, isRepaired: true, rollsBackAt: isLossy ? at : undefined })
        if (isLossy) loop.at(from, () => servers.save?.())
      } else {
        const fallingBack = program.clients.flatMap(({ failover }, client) => (failover === "none" ? [] : client))
        disturbs(program.server.isCluster ? { fallingBack } : {})
        if (isLossy) loses({}, ends)
      }
      loop.at(at, () => servers.stop(node))
      loop.at(ends, () => servers.start(node, isLossy))
      return
    }
  }
}
