/** The connections to a server, to a group under Sentinel, or to a Cluster, by `ioredis`. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type Cluster, Command, type Redis } from "ioredis"
import type { Fault } from "../../model/GhostDBError.js"
import * as AsyncContext from "../../runtime/AsyncContext.js"
import type * as Deadlines from "../../runtime/Deadlines.js"
import type { IsSpared } from "../consistency/LastWrites.js"
import { faultOf, isDemoted, isReply } from "./Faults.js"
import { afterRunningFor, Outages } from "./Outages.js"
import { isCluster, type OnReply, sender } from "./Sender.js"

/** Called with the error of a server that refuses a command, before the command goes elsewhere. */
export type Refused = (error: Error) => void

export type Connect = (refused?: Refused) => Redis | Cluster

/** The client has no connection, for this reason. */
export interface Loss {
  readonly fault: Fault
  /** Whether it has lasted for `attemptTimeout`, so that commands fail at once. */
  readonly isTimedOut: boolean
}

/** The connections of one client. */
export interface ServerConnection {
  /** Whether the keys of one command must be in one slot. */
  readonly isCluster: boolean
  /** The server's address, or the first of a Cluster's: names failures that belong to no server in particular. */
  readonly name: () => string
  /** The server of a key. */
  readonly nodeOf: (key: string) => string
  /** The servers that take writes, connected or not: those that have keys of a Cluster. */
  readonly masters: () => ReadonlyArray<string>
  /** Asks a Cluster which server has which slots. The answer is undefined if no server knows. */
  readonly askLayout: (onReply: (layout: string | undefined) => void) => void
  /** Gives a value that identifies the current connection to a server, and changes with it. */
  readonly sessionOf: (node: string) => unknown
  /** Gets the text of a key. */
  readonly get: (key: string, onReply: OnReply) => void
  /** Sends a command to the server of its key, or to the one given. */
  readonly send: (name: string, args: Array<string | Buffer>, onReply: OnReply, to?: string) => void
  /** Says why a server does not answer. A connection that has only just ended is no outage yet, and gives undefined. */
  readonly faultOf: (node: string) => Fault | undefined
  /** Says why there is no connection at all; undefined if there is one. */
  readonly lost: () => Loss | undefined
  /** These callbacks wait for a connection. They are called when there is one, and when the loss times out. */
  readonly waiting: Set<() => void>
}

/** A server that refuses the database is asked again after this many milliseconds. */
const selectPause = 1000

const notConnected: Fault = { reason: "Reset", detail: "there is no connection" }
const notReady: Fault = {
  reason: "Reset",
  detail: "the server is not ready: it may be loading its data, or be a proxy that hangs up at INFO"
}

/** This name stands for all servers in the list of outages. */
const all = ""

/** Under Sentinel, the address is the name of the group, since the master changes. */
const addressOf = ({ options: { host, name, port } }: Redis): string => `redis://${name ?? `${host}:${port}`}`

/** Translates the address that a Cluster announces by the client's `natMap`. */
const mapped = (client: Redis | Cluster, address: string): string => {
  const natMap = isCluster(client) ? client.options.natMap : undefined
  const place = typeof natMap === "function" ? natMap(address) : natMap?.[address]
  return place ? `${place.host}:${place.port}` : address
}

/** Whether a server belongs to a Cluster. Waits until it answers. */
export const belongsToCluster = (connect: Connect): Effect.Effect<boolean> =>
  Effect.async((resume) => {
    const client = AsyncContext.outside(() => connect())
    const end = (answer: boolean) => {
      client.disconnect()
      resume(Effect.succeed(answer))
    }
    client.on("error", () => {})
    client.on("ready", () => {
      client.cluster("INFO").then(
        () => end(true),
        (error: Error) => {
          // Any other error has ended the connection, and the next connection asks again.
          if (isReply(error)) end(false)
        }
      )
    })
    return Effect.sync(() => client.disconnect())
  })

const slotOf = (key: string): number => new Command("get", [key]).getSlot()

/** Lists the masters of a Cluster, connected or not, and describes their slots in a text that changes with them. */
const ownersOf = ({ slots }: Cluster) => {
  const owners = new Set<string>()
  let layout = ""
  let last: ReadonlyArray<string> | undefined
  slots.forEach((nodes, slot) => {
    if (nodes === last) return
    last = nodes
    const [owner] = nodes
    if (owner === undefined) return
    owners.add(`redis://${owner}`)
    layout += `${slot} ${owner} `
  })
  return { layout, masters: [...owners], bySlot: slots.map((nodes) => nodes[0]) }
}

export interface ConnectionOptions {
  readonly connect: Connect
  readonly now: () => number
  readonly deadlines: Deadlines.Deadlines
  /** A connection that is missing for this many milliseconds is an outage. */
  readonly attemptTimeout: number
  /** Called when a server is away, or answers again. */
  readonly changed: () => void
  /**
   * Called when another server may have taken over, which may lack the last writes, before any command is sent to it.
   */
  readonly tookOver: (isSpared: IsSpared) => void
}

/** Connects. The connections close with the scope. */
export const make = Effect.fnUntraced(function* ({
  changed,
  connect,
  deadlines,
  now,
  attemptTimeout,
  tookOver
}: ConnectionOptions): Effect.fn.Return<ServerConnection, never, Scope.Scope> {
  /** The `run_id` of the server at each address shows a restart. It is "" if the user may not ask for it. */
  const runs = new Map<string, string>()
  /** This counts the `ASK` redirections, by which a command reaches a server that is importing its slot. */
  let detours = 0
  /**
   * Reports that writes may be lost. In a Cluster, that excludes the keys whose master has neither changed nor
   * `restarted`.
   */
  const doubt = (restarted?: string) => {
    const [{ bySlot }, detoursBefore] = [owners, detours]
    tookOver((key) => {
      if (!isCluster(client) || detours !== detoursBefore) return false
      const slot = slotOf(key)
      const owner = bySlot[slot]
      return owner !== undefined && owner === client.slots[slot]?.[0] && `redis://${owner}` !== restarted
    })
  }
  /** Finds out whether a server has restarted. `INFO` goes before any command, so its reply comes before theirs. */
  const identify = (node: Redis, then = () => {}) =>
    node.call("info", "server", (error, info) => {
      // A lost connection does not show whether the server has restarted.
      if (error != null && !isReply(error)) return
      const [, id = ""] = /^run_id:(\w+)/m.exec(String(info)) ?? []
      const address = addressOf(node)
      const before = runs.get(address)
      if (before !== undefined && (id === "" || id !== before)) doubt(address)
      runs.set(address, id)
      then()
    })
  /** These are the masters of a Cluster that the client has seen last. */
  let known: ReadonlySet<string> = new Set()
  /** A new master may have been a replica that lacks the last writes. */
  const follow = (current: ReadonlySet<string>) => {
    if (known.size > 0 && ![...current].every((node) => known.has(node))) doubt()
    known = current
  }
  const client = AsyncContext.outside(() =>
    connect((error) => {
      const [, address] = /^MOVED \d+ (\S+)/.exec(error.message) ?? []
      if (address !== undefined) follow(new Set([...known, `redis://${mapped(client, address)}`]))
      if (error.message.startsWith("ASK ")) detours++
      if (!isDemoted(error) || isCluster(client)) return
      demotedAt = now()
      lose(error)
    })
  )
  const whenTooLong = (onTimeout: () => void) => afterRunningFor(deadlines, now, attemptTimeout, onTimeout)
  const outages = new Outages(whenTooLong, changed)
  const waiting = new Set<() => void>()
  const wake = () => {
    for (const go of [...waiting]) go()
  }
  let lost: Loss | undefined
  let cancelTimeout = () => {}
  /** Begins a loss, or gives the present one another reason. */
  const setLost = (fault: Fault) => {
    if (lost === undefined) {
      cancelTimeout = whenTooLong(() => {
        lost &&= { ...lost, isTimedOut: true }
        wake()
      })
    }
    lost = { fault, isTimedOut: lost?.isTimedOut ?? false }
  }
  setLost(notConnected)
  let owners = isCluster(client) ? ownersOf(client) : { layout: "", masters: [addressOf(client)], bySlot: [] }
  let [first] = owners.masters

  const lose = (error?: unknown) => {
    if (isClosed) return
    const fault = faultOf(error, lost?.fault ?? notConnected)
    setLost(fault)
    outages.begin(all, fault)
  }
  /**
   * The server last refused a write as a replica at this time. The client reconnects at once and may reach the same
   * replica, so a new connection alone does not end the outage.
   */
  let demotedAt = -Infinity
  const endOutage = () => {
    const time = now()
    if (lost !== undefined) return
    if (time >= demotedAt + attemptTimeout) {
      outages.end(all)
      changed()
    } else deadlines.add(demotedAt + attemptTimeout, endOutage)
  }
  const found = () => {
    lost = undefined
    cancelTimeout()
    endOutage()
    wake()
    // Commands that were refused in this turn of the event loop have not begun to wait yet.
    setImmediate(wake)
  }
  let isClosed = false
  client.on("error", lose)
  client.on("close", () => lose())
  const nodeAt = (node: string): Redis | undefined =>
    isCluster(client) ? client.nodes().find((one) => addressOf(one) === node) : client
  if (isCluster(client)) {
    client.on("node error", (error, address) => outages.begin(`redis://${address}`, faultOf(error, notConnected)))
    client.on("+node", (node) => {
      // A redirection that arrives after the end adds a node too, whose connection nobody would close.
      if (isClosed) return
      first ??= addressOf(node)
      // `INFO` opens the connection. Otherwise the first command would wait for it, and be sent even after its
      // deadline.
      if (!node.options.readOnly) identify(node)
      node.once("ready", () => {
        outages.end(addressOf(node))
        if (lost === undefined) found()
        // `ioredis` reconnects to a node of a Cluster only when it refreshes the slots.
        node.once("end", () => isClosed || client.refreshSlotsCache())
      })
    })
    client.on("ready", found)
    client.on("refresh", () => {
      const current = ownersOf(client)
      follow(new Set(current.masters))
      owners = current
      // The first list of slots comes just before the client takes commands.
      if (client.status === "ready") found()
    })
  } else {
    client.on("connect", () => {
      // A refusal says more than "not ready", so it stays the reason until the server serves commands.
      if (lost?.fault.reason !== "BadReply") setLost(notReady)
    })
    client.on("ready", () => {
      const { stream } = client
      const { db = 0 } = client.options
      const start = () => identify(client, found)
      // If there is no such database, ioredis would go on with the first one.
      const select = () => {
        if (stream.destroyed) return
        client.select(db).then(start, (error) => {
          lose(error)
          // The connection stays open after a refusal, so no other one would ask again.
          deadlines.add(now() + selectPause, select)
        })
      }
      if (db === 0) start()
      else select()
    })
  }
  const { flush, get, post } = sender(client, () => lost?.fault ?? notConnected)
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      isClosed = true
      lost = { fault: { reason: "Reset", detail: "the client is closed" }, isTimedOut: true }
      wake()
      // Nobody waits for the release of a claim, which may be the last thing that a short program does.
      flush()
      client.disconnect()
    })
  )

  /** Fails the command if there is no connection, and returns whether it did. */
  const refuses = (onReply: OnReply): boolean => {
    if (lost === undefined) return false
    const { fault } = lost
    // The failure comes in a later turn, so that a caller who retries at once cannot starve the reconnection.
    setImmediate(onReply, fault, undefined)
    return true
  }

  const name = () => first ?? "redis"
  return {
    isCluster: client.isCluster,
    name,
    nodeOf: (key) => {
      const [address] = isCluster(client) ? (client.slots[slotOf(key)] ?? []) : []
      return address === undefined ? name() : `redis://${address}`
    },
    masters: () => owners.masters,
    askLayout: (onReply) => {
      if (isCluster(client)) client.refreshSlotsCache((error) => onReply(error == null ? owners.layout : undefined))
      else onReply(owners.layout)
    },
    sessionOf: (node) => nodeAt(node)?.stream,
    faultOf: (node) => outages.get(all) ?? (nodeAt(node)?.status === "ready" ? undefined : outages.get(node)),
    lost: () => lost,
    waiting,
    get: (key, onReply) => {
      if (!refuses(onReply)) get(key, onReply)
    },
    send: (name, args, onReply, to) => {
      if (refuses(onReply)) return
      const server = to === undefined ? client : nodeAt(to)
      if (server === client || server?.status === "ready") {
        post(server, name, args, onReply)
        return
      }
      if (server === undefined && isCluster(client)) client.refreshSlotsCache()
      setImmediate(onReply, outages.get(to ?? all) ?? notConnected, undefined)
    }
  }
})
