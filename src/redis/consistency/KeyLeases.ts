/**
 * Keeps a loaded value from replacing a newer one. Before a program reads its source, it takes a **lease** on the key
 * by putting a marker there, and the value is stored only if the key still holds the same. A plain write by any program
 * removes the marker, so writes need no extra work. The load holds a **fence**, a token with what the key held:
 *
 * - On an empty key, the marker is a list with the lease's id, once for each load. The fence has that id.
 * - On an entry, the marker is random white space after the JSON. The fence has the hash of the whole text.
 *
 * A **watch** is a fence for a removal. For example, an SQL transaction deletes `user:7` and takes a watch. A reader
 * loads the old row before the commit, and because of the watch, marks its value as loaded. The removal is repeated
 * after the commit, and ends that value, but would spare one that was put.
 */
import { randomUUID } from "node:crypto"
import * as Effect from "effect/Effect"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { broken, type Fence } from "../../core/model/Fence.ts"
import type { Fault, NodeFailure, NoMoreServers } from "../../core/model/GhostDBError.ts"
import { logWarnings } from "../../core/model/misuse.ts"
import { Ttl } from "../../core/model/Ttl.ts"
import { LogThrottle } from "../../core/runtime/LogThrottle.ts"
import type { OnReply, ServerConnection } from "../connection/Connection.ts"
import { isTransient, lacksCommand } from "../connection/Faults.ts"
import * as Scripts from "../connection/LeaseScripts.ts"
import type { Route, Server } from "../servers/Server.ts"

/** The longest time between two tries on a server that runs no scripts, in milliseconds. */
const maxPause = 30_000

export const entryArgs = (text: string | Buffer, seconds: number) =>
  seconds === Ttl.forever ? [text] : [text, `${seconds}`]

/**
 * A fence, whose `keyContent` is the id or the hash. `clientId`, `lossEvents` and `generation` show whether the server
 * may have lost writes since. It is turned into text only when it leaves the process, as through a gateway.
 */
class Lease implements Fence {
  readonly clientId: string | undefined
  readonly lossEvents: number
  readonly keyContent: string | undefined
  readonly generation: number
  /** Whether the value is stored as bare JSON, which does not show that it was loaded, and so is marked in a watch. */
  readonly isPlainJson: boolean

  constructor(
    clientId: string | undefined,
    lossEvents: number,
    keyContent: string | undefined,
    generation: number,
    isPlainJson: boolean
  ) {
    this.clientId = clientId
    this.lossEvents = lossEvents
    this.keyContent = keyContent
    this.generation = generation
    this.isPlainJson = isPlainJson
  }

  /** Gateways read this text: they skip the constant 0, and find the other words by their positions. */
  get text(): string {
    return `redis ${this.clientId} ${this.lossEvents} 0 ${this.keyContent} ${this.generation}${this.isPlainJson ? " plain" : ""}`
  }
}

const leaseOf = (fence: Fence): Lease => {
  if (fence instanceof Lease) return fence
  const [, clientId, lossEvents, , keyContent, generation, kind] = fence.text.split(" ")
  return new Lease(clientId, Number(lossEvents), keyContent, Number(generation), kind === "plain")
}

/** Whether a fence has an id, and not a hash. `watchPrefix` begins with `leasePrefix`, so a watch has one too. */
const isId = (keyContent: string | undefined): boolean => keyContent?.startsWith(Scripts.leasePrefix) === true

/** The fence for an `add`, which may replace a lease but no entry. */
export const forAdd = (fence: Fence): Fence => (isId(leaseOf(fence).keyContent) ? fence : broken)

export const fillScriptFor = (fence: Fence): Scripts.Script =>
  leaseOf(fence).isPlainJson ? Scripts.fillPlain : Scripts.fill

export class Leases {
  private readonly clientId = randomUUID()
  /** Counts the events, such as failovers and restarts, in which any server may have lost writes. */
  private lossEvents = 0
  /** The generation of each server: a unique number, which is replaced when the server may have lost writes. */
  private readonly generations = new WeakMap<Server, number>()
  private nextNumber = 0
  private hasLeased = false
  private readonly throttle = new LogThrottle()
  /** Since when the server has refused scripts, and when it is asked again; undefined while it runs them. */
  private refusal: { readonly since: number; readonly retryAt: number } | undefined
  /** The warnings that have come up, each with whether it has been logged yet. */
  private readonly warnings = new Map<string, boolean>()

  /** Invalidates a server's fences, since a lease that a write had removed may be back there or on its successor. */
  invalidateFences(server: Server): void {
    this.lossEvents++
    this.generations.delete(server)
  }

  /** False from the time that the server refuses scripts until it runs a script again. */
  get areAvailable(): boolean {
    return this.refusal === undefined
  }

  /** Whether loads go without leases at this time, because the server has just refused scripts. */
  isPaused(time: number): boolean {
    return this.refusal !== undefined && time < this.refusal.retryAt
  }

  /**
   * Leases a key before its value is loaded, and replies with the fence, if there is one. `kind` is one of:
   *
   * - `"exact"`: the entry records its own expiry, so the server may keep the old one until the load is over.
   * - `"plain"`: the entry is the bare JSON.
   * - `"watch"`: nothing is loaded, and the key is left alone.
   */
  take(
    route: Route,
    key: string,
    kind: "exact" | "plain" | "watch",
    onReply: (fault: Fault | undefined, fence: Fence | undefined) => void
  ): void {
    const { clientId, lossEvents } = this
    const [script, prefix] =
      kind === "watch" ? [Scripts.watch, Scripts.watchPrefix] : [Scripts.lease, Scripts.leasePrefix]
    const args = [
      `${prefix}${clientId}:${this.nextNumber++}`,
      `${Scripts.lifetime}`,
      ...(kind === "exact" ? ["exact"] : [])
    ]
    // The entry that stands for a tag is no value of the user's, so its write does not look for watches.
    const isPlainJson = kind === "plain" && !ReservedKeys.namesTagVersion(key)
    script.run(route, key, args, (fault, reply) => {
      if (fault === undefined) {
        this.hasLeased = true
        this.refusal = undefined
      }
      if (typeof reply !== "string") return onReply(fault, undefined)
      onReply(fault, new Lease(clientId, lossEvents, reply, this.generationOf(route.server), isPlainJson))
    })
  }

  /** What the key must still hold for a write with this fence; undefined if the fence cannot hold. */
  expectedBy(fence: Fence, route: Route): string | undefined {
    const lease = leaseOf(fence)
    return this.isInvalidated(lease, route) ? undefined : lease.keyContent
  }

  /** Asks whether the key has not been written since the fence was taken. The reply is 1 if so. */
  check(route: Route, key: string, fence: Fence, onReply: OnReply): void {
    const expected = this.expectedBy(fence, route)
    if (expected === undefined) setImmediate(onReply, undefined, 0)
    else Scripts.check.run(route, key, [expected], onReply)
  }

  /**
   * Ends a watch, or gives up the lease of a load that stores nothing. A marker on an entry stays. The command is sent
   * once and nobody waits for it: a second `LREM` would remove another load's id, and a list expires by itself.
   */
  release(connection: ServerConnection, key: string, fence: Fence): void {
    const { keyContent } = leaseOf(fence)
    if (keyContent === undefined || !isId(keyContent)) return
    const onReply: OnReply = (fault) => {
      if (fault !== undefined && lacksCommand(fault)) this.warn(noRelease)
    }
    if (keyContent.startsWith(Scripts.watchPrefix)) Scripts.unwatch.run(connection, key, [keyContent], onReply)
    else connection.send("lrem", [key, "1", keyContent], onReply)
  }

  /** Handles a failed lease. The load gets a `broken` fence and stores nothing, since a write would go unnoticed. */
  afterFailure({ failures }: NoMoreServers, time: number): Fence {
    if (!failures.some((fault) => this.refusesScripts(fault))) {
      const refusal = failures.find(({ reason }) => reason === "BadReply")
      if (refusal !== undefined) this.warnOfRefusal(refusal, time)
      return broken
    }
    // The back-off grows with the age of the refusal, so a brief refusal pauses leases briefly.
    const since = this.refusal?.since ?? time
    this.refusal = { since, retryAt: time + Math.min((time - since) / 10, maxPause) }
    this.warn(noScripts)
    return broken
  }

  logNewWarnings(): Effect.Effect<void> {
    if (this.warnings.size === 0) return Effect.void
    return Effect.suspend(() => {
      const due = [...this.warnings].flatMap(([warning, isLogged]) => (isLogged ? [] : warning))
      for (const warning of due) this.warnings.set(warning, true)
      return logWarnings(due)
    })
  }

  private generationOf(server: Server): number {
    const generation = this.generations.get(server) ?? this.nextNumber++
    this.generations.set(server, generation)
    return generation
  }

  /**
   * Whether a fence is invalidated because a server may have lost writes. A fence normally stays valid when its slot
   * moves. But once any server may have lost writes, the fence is valid only on the server that gave it, and only if
   * that server has lost none.
   */
  private isInvalidated({ clientId, lossEvents, generation }: Lease, { server }: Route): boolean {
    // Only this client's fences can be judged: behind a load balancer, one gateway gets the fences of another.
    return clientId === this.clientId && lossEvents !== this.lossEvents && generation !== this.generationOf(server)
  }

  /** Reads still work on a server that refuses writes, so only this warning tells that caching has stopped. */
  private warnOfRefusal({ detail, node }: NodeFailure, time: number): void {
    const message = "GhostDB: loaded values are not cached, because Redis refuses writes"
    if (this.throttle.admit(message, time, node)) this.warnings.set(`${message}: ${detail} (${node})`, false)
  }

  private warn(warning: string): void {
    if (!this.warnings.has(warning)) this.warnings.set(warning, false)
  }

  /**
   * Whether a fault says that the server runs no scripts. Proxies refuse scripts in their own words, so any permanent
   * error counts until a lease has worked.
   */
  private refusesScripts(fault: Fault): boolean {
    return lacksCommand(fault) || (!this.hasLeased && /^ERR\b/.test(fault.detail) && !isTransient(fault))
  }
}

const noScripts =
  "GhostDB: Redis runs no scripts for this user, who needs +eval +evalsha +type +get +set +unlink +rpush +lindex +pttl +pexpire: until it does, no loaded value is cached"

const noRelease =
  "GhostDB: the Redis user lacks the ACL permission +lrem, so each load that stores nothing leaves a fence of 300 bytes for an hour"
