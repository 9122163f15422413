/**
 * Runs a command on one key, from its first attempt to its result:
 *
 * 1. The key is routed to its master. For a read with a timeout, a circuit breaker may fail the command at once.
 * 2. If a failover may have lost the key's last write, it is first **repaired**: an entry that may be old is removed.
 * 3. The `RedisRequest` sends itself. A write does so through `KeyCall.once`, so that no retry applies it twice.
 * 4. After a fault, it is sent again until its time is up. After a reply, the **checksum** of a written value is
 *    recorded, by which a later repair can tell whether the server still has that value.
 */

import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import { noMoreServers } from "../../client/commands/Command.ts"
import type * as CircuitBreaker from "../../core/backend/CircuitBreaker.ts"
import * as Congestion from "../../core/backend/Congestion.ts"
import { IdempotentWrite, type WriteSequence } from "../../core/backend/IdempotentWrite.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type * as GhostDBConfig from "../../core/model/GhostDBConfig.ts"
import type { Fault, NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { IdempotencyKey } from "../../core/model/IdempotencyKey.ts"
import type * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Registry } from "../../core/runtime/Registry.ts"
import type { OnReply } from "../connection/Connection.ts"
import * as KeyNames from "../connection/KeyNames.ts"
import type { Leases } from "../consistency/KeyLeases.ts"
import type { Repairs } from "../consistency/Repairs.ts"
import { type Checksum, deletedChecksum } from "../servers/LastWrites.ts"
import type { Route, Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"
import { arrivedLate, type IdempotentWrites, type Once } from "./IdempotentWrites.ts"
import type { Markers } from "./NestedPrefixes.ts"
import { OpenCall, type OpenCalls } from "./OpenCalls.ts"
import { Retries } from "./Retries.ts"
import type { WriteKind } from "./WriteTimes.ts"

export interface CallEnvironment {
  readonly servers: Servers
  readonly repairs: Repairs
  /** The markers that loads put on their keys, so that no loaded value replaces a newer one. */
  readonly leases: Leases
  readonly settings: GhostDBConfig.Settings
  readonly prefix: string
  readonly clock: Clock.Clock
  readonly deadlines: DeadlineTimers.Deadlines
  readonly openCalls: OpenCalls
  /** The time of the monotonic clock from which the deadline counts. It is set if the caller has already waited. */
  readonly startedAt?: number | undefined
  /** The circuit breaker, which is set only for the commands of a read that has a timeout. */
  readonly breaker?: CircuitBreaker.Breaker<Server> | undefined
  readonly writeSequence: WriteSequence
  readonly idempotentWrites: IdempotentWrites
  /** The idempotency key of a write that a gateway passes on. */
  readonly relayedKey?: IdempotencyKey | undefined
  /**
   * Keys that mark a nested prefix, such as `shop:staging:`, as in use, so that a flush of `shop:` spares its entries.
   * Redis may evict them, so `beforeRead` and `beforeWrite` renew them.
   */
  readonly markers: Markers
  /** Undefined if metrics are off. */
  readonly registry: Registry | undefined
  readonly isTraced: (fiber: Fiber.Fiber<unknown, unknown>) => boolean
}

export interface RedisRequest<A> {
  /**
   * The checksum of the key's value after this write, or `deletedChecksum`. It is undefined if there is no value to
   * check after a failover: for a read, but also for a lease or a rate limit's count, which are not `isReadOnly`.
   */
  readonly checksum: Checksum | undefined
  /** Whether the server may refuse the write. */
  readonly isConditional?: boolean
  /** Overrides what {@link kindOf} makes of the key and the checksum. */
  readonly kind?: WriteKind | undefined
  /**
   * Whether the request changes nothing. It is then retried even after its caller has left, so that the circuit breaker
   * and the `Server` still find out that the server keeps failing.
   */
  readonly isReadOnly?: true
  /**
   * Whether the write leaves the key's version, a small entry whose removal ends the values that were computed from the
   * key. Most writes remove it. Storing a loaded value does not, since the data behind the key has not changed.
   */
  readonly keepsVersion?: boolean
  /** The size of the value that the request sends, if any. */
  readonly bytes?: number
  /** `call.once` is for a write that must not be applied twice, or late. */
  readonly send: (route: Route, key: string, onReply: OnReply, call: { readonly once: Once }) => void
  /** Makes the request for a further attempt, if that must not be the same. */
  readonly forRetry?: (() => RedisRequest<A>) | undefined
  /** Turns the reply into the command's answer. Throws if the reply is malformed. */
  readonly read: (reply: unknown) => A
}

/**
 * The kind of a write decides how the server orders it: a "load" makes no earlier write outdated, and a flush refuses
 * no late "removal". Replacing the entry that stands for a tag ends the tag's entries, and so counts as a removal. A
 * load creates a missing one by a conditional write, which ends nothing.
 */
const kindOf = (key: string, { checksum, isConditional, kind }: RedisRequest<unknown>): WriteKind => {
  if (kind !== undefined) return kind
  if (ReservedKeys.namesTagVersion(key)) return isConditional === true ? "load" : "removal"
  return checksum === deletedChecksum && isConditional !== true ? "removal" : "write"
}

export const now = ({ clock }: CallEnvironment): number => Fibers.now(clock)

export const deadlineExceeded: Fault = { reason: "Deadline", detail: "no reply before the command's deadline" }
const notJson: Fault = { reason: "BadReply", detail: "the reply is not JSON" }

export const makeRetries = (env: CallEnvironment, startedAt: number): Retries =>
  new Retries(env, () => now(env), startedAt)

/** How the circuit breaker of a read timeout observes a master. Its `PING` is retried as a command would be. */
export const breakerProbes = (env: CallEnvironment): CircuitBreaker.Servers<Server> => ({
  progress: (server) => server.connection?.socket?.bytesRead,
  probe: (server) =>
    Effect.callback<void>((resume) => {
      const retries = makeRetries(env, now(env))
      const end = () => resume(Effect.void)
      const ping = () =>
        server.send("ping", [], (fault) =>
          fault === undefined || !env.servers.masters.includes(server) ? end() : retries.after(fault, server, ping, end)
        )
      ping()
    })
})

/**
 * A command on one key. While its server does not answer, it is sent again, until `attemptTimeout` has passed; if that
 * server has been unreachable for so long, it fails at once. `onEnd` is called once.
 */
export class KeyCall<A> extends OpenCall {
  private readonly env: CallEnvironment
  private readonly key: string
  private request: RedisRequest<A>
  private readonly startedAt: number
  private readonly caller: Fibers.Caller | undefined
  private readonly onEnd: (result: Result.Result<A, NoMoreServers>) => void
  readonly deadline: number
  private retries: Retries | undefined
  private waiting: CircuitBreaker.Waiting | undefined
  private write: IdempotentWrite | undefined
  private isOpen = true
  private route: Route

  constructor(
    env: CallEnvironment,
    key: string,
    request: RedisRequest<A>,
    startedAt: number,
    caller: Fibers.Caller | undefined,
    onEnd: (result: Result.Result<A, NoMoreServers>) => void,
    batch?: object
  ) {
    super()
    this.env = env
    this.key = key
    this.request = request
    this.startedAt = startedAt
    this.caller = caller
    this.onEnd = onEnd
    this.deadline = startedAt + env.settings.deadline
    env.openCalls.add(this)
    this.route = env.servers.route(key)
    if (env.breaker === undefined) this.send()
    else this.sendWithBreaker(env.breaker, batch)
  }

  private sendWithBreaker(breaker: CircuitBreaker.Breaker<Server>, batch: object | undefined): void {
    const { server } = this.route
    const giveUp = (fault: Fault) => this.fail(fault)
    const isRead = this.request.isReadOnly === true
    // The failure comes in a later turn, so that a caller who reads in a loop cannot starve the probe or the replies.
    if (breaker.isSilent(server)) setImmediate(giveUp, breaker.fault)
    else if (isRead && breaker.sheds(server, batch)) setImmediate(giveUp, Congestion.fault)
    else {
      this.waiting = breaker.enqueue(server, giveUp, isRead, batch)
      this.waiting.bytes = this.request.bytes ?? 0
      this.send()
    }
  }

  expire(): void {
    this.fail(this.env.breaker?.isCongested(this.route.server) === true ? Congestion.fault : deadlineExceeded)
  }

  private send(): void {
    const { env, key, route } = this
    if (!this.isOpen) return
    if (this.request.isReadOnly === true) env.markers.beforeRead(this.startedAt)
    else if (this.request.checksum !== deletedChecksum) env.markers.beforeWrite(key, route.server, this.startedAt)
    if (env.repairs.needsRepair(key)) env.repairs.repair(key, route, (fault) => this.retry(fault))
    else {
      const onReply: OnReply = (fault, reply) => (fault === undefined ? this.answer(reply) : this.retry(fault))
      this.request.send(route, key, onReply, this)
    }
  }

  /** A request's `send` runs its Lua script through this, under an idempotency key that all attempts share. */
  once(...args: Parameters<Once>): void {
    const { env, key, request, route } = this
    this.write ??= new IdempotentWrite(env.writeSequence, env.relayedKey)
    const version = request.keepsVersion !== true && ReservedKeys.mayHaveVersion(key) ? KeyNames.ofVersion(key) : ""
    env.idempotentWrites.once({ write: this.write, kind: kindOf(key, request), route, key, version }, ...args)
  }

  private answer(reply: unknown): void {
    const { checksum, isConditional } = this.request
    // The server may have lost the key's last write meanwhile, so the request is repeated after the key's repair.
    if (checksum === undefined && this.env.repairs.needsRepair(this.key)) {
      this.sendAgain()
      return
    }
    let answer: A
    try {
      answer = this.request.read(reply)
    } catch {
      this.fail(notJson)
      return
    }
    const { server } = this.route
    server.refusals.onServed(this.request.isReadOnly === true)
    const hasWritten = checksum !== undefined && (isConditional !== true || answer === "STORED")
    if (hasWritten) server.wrote(this.key, checksum, this.env.clock.currentTimeMillisUnsafe())
    this.end(Result.succeed(answer))
  }

  /**
   * Sends the command at once after a repair (no fault), or if the server has refused it only because its time of
   * sending was too long ago. After any other fault, `Retries` decides when to resend it, or fails it.
   */
  private retry(fault: Fault | undefined): void {
    if (fault === undefined || fault === arrivedLate) {
      this.sendAgain()
      return
    }
    if (!this.isOpen) return
    this.retries ??= makeRetries(this.env, this.startedAt)
    this.retries.after(
      fault,
      this.route.server,
      () => this.sendAgain(fault),
      (fault) => this.fail(fault)
    )
  }

  /** Routes and sends the command again, unless it is a write whose caller was interrupted meanwhile. */
  private sendAgain(after?: Fault): void {
    if (this.request.isReadOnly !== true && this.caller !== undefined && !this.caller.isWaiting) {
      if (after !== undefined) this.route.server.refusals.onAbandoned(after)
      this.fail(deadlineExceeded)
      return
    }
    this.route = this.env.servers.route(this.key)
    this.request = this.request.forRetry?.() ?? this.request
    this.send()
  }

  private fail(fault: Fault): void {
    if (!this.isOpen) return
    this.end(Result.fail(noMoreServers([{ node: this.route.server.name, ...fault }])))
  }

  private end(result: Result.Result<A, NoMoreServers>): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.env.openCalls.delete(this)
    this.write?.end()
    this.waiting?.end(Result.isSuccess(result))
    this.onEnd(result)
  }
}

/** Takes a key without the client's prefix. The circuit breaker counts commands with the same `batch` as one. */
export type Start<A> = typeof start<A>

export const start = <A>(
  env: CallEnvironment,
  key: string,
  request: RedisRequest<A>,
  startedAt: number,
  caller: Fibers.Caller | undefined,
  onEnd: (result: Result.Result<A, NoMoreServers>) => void,
  batch?: object
): void => {
  new KeyCall(env, KeyNames.of(env.prefix, key), request, startedAt, caller, onEnd, batch)
}
