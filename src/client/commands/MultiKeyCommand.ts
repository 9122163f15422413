/**
 * Runs one command on many keys, in rounds. A round routes the pending keys, and sends each node's keys as a group, in
 * few writes. Replies are read as they come, without a fiber for each. A key whose attempt fails is pending again.
 *
 * Where a node is unknown or has failed, a few keys go ahead as single commands (**singles**), with retries and
 * failover. They find out which nodes are live, and the other keys follow in the next round. That round begins at the
 * first failure, so that no key waits for another key's slow node.
 */

import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Semaphore from "effect/Semaphore"
import type { KeyResult } from "../../core/backend/Backend.ts"
import { Grace, type Guesses } from "../../core/backend/Guesses.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import { KeyError, type NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { DataCommands } from "../../core/model/GhostDBService.ts"
import { oversizeBytes } from "../../core/model/JsonCodec.ts"
import { keyError } from "../../core/model/keyError.ts"
import type { Reply } from "../../core/model/Wire.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as CommandSpan from "../../core/telemetry/CommandSpan.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import type * as ClusterState from "../cluster/ClusterState.ts"
import type * as Routing from "../cluster/Routing.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import { BatchErrors, breakerFault, type Failed, failureOf, indexOf, type PendingKey } from "./BatchErrors.ts"
import {
  type AddEvent,
  attemptFailed,
  awaitedNode,
  type Environment,
  elapsed,
  type FirstAttempt,
  now,
  type ToRequest,
  warnOversized
} from "./Command.ts"
import { eventsOf, keyCommand, routeKey } from "./Execute.ts"
import { runWithFailover } from "./Failover.ts"
import { Group, type GroupOwner } from "./Group.ts"
import * as NodeLimit from "./NodeLimit.ts"
import { earlierRequests, prepare, tooLarge, warnRefused } from "./Outgoing.ts"

export interface ManyCommand<A> {
  readonly operation: keyof DataCommands
  readonly access: "read" | "write"
  readonly keys: ReadonlyArray<string>
  /** Makes the request for the key at `index`. It is called for each attempt, and again for the attempt's reply. */
  readonly toRequest: (protocol: Protocol.Protocol, index: number) => Protocol.Request<A>
  /** Called with each result as soon as it is there. */
  readonly onResult?: ((index: number, result: KeyResult<A>) => void) | undefined
  /** The keys that are only prefetched. The batch does not wait long for them, and never runs them as singles. */
  readonly guesses?: Guesses<A> | undefined
}

const maxSingles = 64

/**
 * Runs a command on many keys. Returns their results, in the order of the keys, in a new array. It never fails. A value
 * that is not JSON is a defect, and the remaining keys are not sent.
 */
export const runMany = <A>(env: Environment, command: ManyCommand<A>): Effect.Effect<Array<KeyResult<A>>> =>
  Effect.withFiber((fiber) => {
    // Interruptible only while it waits, so that requests without an outcome are never forgotten.
    const run = (addEvent?: AddEvent) =>
      Effect.uninterruptibleMask((restore) => new Batch(env, command, addEvent, restore).run())
    if (!env.isTraced(fiber)) return run()
    return CommandSpan.many(CommandSpan.ghostdb, Telemetry.batchOf(command.operation), command.keys, (span) => {
      const addEvent = eventsOf(env, span)
      const recorded = new Set<string>()
      // Each kind of event is recorded once for a node, not once for a key.
      return run((name, node, reason, others) => {
        const kind = `${name} ${node} ${reason}`
        if (!recorded.has(kind)) addEvent(name, node, reason, others)
        recorded.add(kind)
      })
    })
  })

/** The keys that run as singles in one round, each under its own index or under the route that it stands for. */
type Singles = Map<number | Routing.Route, PendingKey>

/** One batch in flight. The members that only failures need are made at the first failure. */
class Batch<A> implements GroupOwner {
  private readonly env: Environment
  private readonly command: ManyCommand<A>
  private readonly addEvent: AddEvent | undefined
  private readonly restore: (effect: Effect.Effect<void>) => Effect.Effect<void>
  readonly #startedAt: number
  readonly #groups: Array<Group> = []
  #results: Array<KeyResult<A>>
  #pending: Array<PendingKey> = []
  #inFlight = 0
  #failures = 0
  /**
   * Effects that reply handlers leave to the batch's fiber, each under what it concerns, such as a key's index or a
   * group. Only the latest for each is run.
   */
  #deferred: Map<unknown, Effect.Effect<void>> | undefined
  /** Set once a key has failed for lack of an answer. */
  #errors: BatchErrors | undefined
  /** The indices of the keys whose requests are over the nodes' limit. */
  #overNodeLimit: Set<number> | undefined
  #wake: ((next: Effect.Effect<void>) => void) | undefined
  #grace: Grace<A> | undefined

  constructor(
    env: Environment,
    command: ManyCommand<A>,
    addEvent: AddEvent | undefined,
    restore: (effect: Effect.Effect<void>) => Effect.Effect<void>
  ) {
    this.env = env
    this.command = command
    this.addEvent = addEvent
    this.restore = restore
    this.#startedAt = env.startedAt ?? now(env)
    this.#results = new Array(command.keys.length)
    for (let index = 0; index < command.keys.length; index++) {
      const error = keyError(this.#key(index))
      if (error === undefined) this.#pending.push(index)
      else this.#fail(index, error)
    }
  }

  run(): Effect.Effect<Array<KeyResult<A>>> {
    const nextChange = Effect.callback<void>((resume) => {
      this.#wake = resume
      this.#endFlight(0)
    })
    const proceed: Effect.Effect<Array<KeyResult<A>>> = Effect.suspend(() => {
      const deferred = this.#deferred?.values()
      this.#deferred = undefined
      if (deferred !== undefined) return Effect.andThen(this.restore(Effect.all(deferred, { discard: true })), proceed)
      if (this.#pending.length > 0) return this.#round(proceed)
      if (this.#inFlight > 0) return Effect.andThen(this.restore(nextChange), proceed)
      const results = this.#results
      this.#grace?.end()
      Telemetry.recordBatch(this.command.operation, this.env.registry, results, elapsed(this.env, this.#startedAt))
      // The results are dropped here, since Effect keeps the batch reachable until the next full garbage collection.
      this.#results = []
      // Keys can fail without any I/O, so `beforeFailing` yields to the event loop, which a caller that retries in a
      // loop would otherwise starve.
      return this.#errors === undefined ? Effect.succeed(results) : Effect.as(this.env.beforeFailing, results)
    })
    return Effect.catchCause(proceed, (cause) => {
      this.#abandon()
      return Effect.failCause(cause)
    })
  }

  /** Sends the remaining keys, except the keys that must wait for a single command. */
  #round<B>(proceed: Effect.Effect<B>): Effect.Effect<B> {
    const { command, env } = this
    const [pending, time, state] = [this.#pending, now(env), env.cluster.state.current]
    const deadline = this.#startedAt + env.settings.deadline
    const groups = new Map<string, Group>()
    const singles: Singles = new Map()
    this.#pending = []
    for (const one of pending) {
      const index = indexOf(one)
      if (time >= deadline) {
        this.#fail(index, this.#sharedErrors().ofDeadline(one, state))
        continue
      }
      const failed = failureOf(one, state)
      const to = routeKey(env, state, this.#key(index), command.access, time)
      const node = awaitedNode(state, to, this.#key(index))
      const givenUp = breakerFault(env, node, failed)
      if (givenUp !== undefined) this.#fail(index, this.#sharedErrors().ofBreaker(node, givenUp))
      // A string says why there is no node. A node has no `dialect` until it has answered its first ping.
      else if (typeof to === "string" || to.dialect === undefined || failed?.node === to.node)
        this.#addSingle(singles, one, to, state)
      else {
        if (failed !== undefined) this.#recordFailover(failed)
        this.#addToGroup(groups, index, to, to.dialect, time)
      }
    }
    let next =
      singles.size === 0 ? proceed : Effect.andThen(this.restore(this.#runSingles(singles.values(), state)), proceed)
    for (const group of groups.values()) next = Effect.andThen(this.#post(group, deadline), next)
    return next
  }

  /**
   * Handles a key that cannot be sent in a group. One single for each route is enough to learn the node's state, so the
   * other keys wait for the next round. But a key goes itself if its node is gone, or it has an attempt to continue.
   */
  #addSingle(singles: Singles, one: PendingKey, to: Routing.Route, state: ClusterState.ClusterState): void {
    const { guesses } = this.command
    const index = indexOf(one)
    const known = to === "no node" ? this.#errors?.withoutNodes(state) : undefined
    const goesItself = to === "gone" || (typeof to !== "string" && failureOf(one, state) !== undefined)
    const id = goesItself ? index : to
    if (known !== undefined) this.#fail(index, known)
    else if (guesses?.has(this.#key(index)) === true) this.#settle(index, guesses.unread)
    else if (singles.has(id) || singles.size === maxSingles) this.#pending.push(one)
    else singles.set(id, one)
  }

  /** Records in metrics and spans that a key has left the node of its failed attempt, which is dead or no leader. */
  #recordFailover({ fault, node }: Failed): void {
    if (fault.reason === "Redirected") return
    attemptFailed(this.env, node, fault, this.addEvent)
    this.env.attempts.failedOver()
    this.addEvent?.("failover", node, fault.reason)
  }

  #addToGroup(
    groups: Map<string, Group>,
    index: number,
    to: ClusterState.NodeState,
    dialect: Dialect,
    time: number
  ): void {
    const { command } = this
    const key = this.#key(index)
    const write: ToRequest<A> | undefined =
      command.access === "write" ? (protocol) => command.toRequest(protocol, index) : undefined
    const protocol = prepare(this.env, dialect, key, to, time, write)
    if (protocol === undefined) {
      this.#fail(index, new KeyError({ key, reason: "Empty" }))
      return
    }
    // Requests to a node that stands in for dead ones name those as `absent`, so each such list has its own group.
    const id = protocol.absent === undefined ? to.node : `${to.node} ${protocol.absent}`
    const group = groups.get(id) ?? new Group(this, to, protocol)
    group.size = group.indices.push(index)
    if (group.size === 1) groups.set(id, group)
  }

  #post(group: Group, deadline: number): Effect.Effect<void> {
    const { env } = this
    const { indices, protocol, size, to } = group
    const request = (at: number) => this.command.toRequest(protocol, indices[at] ?? 0)
    const first = request(0)
    // GhostDB's Go servers keep the old entry beside a new one, so a `delete` may have to go before each `put`.
    if (to.replaces !== true && first.command === "put") {
      group.earlier = shortLived((at) => earlierRequests(env, request(at), this.#key(indices[at] ?? 0), to))
    }
    this.#groups.push(group)
    this.#inFlight += size
    env.attempts.attempted(to.node, size)
    this.addEvent?.("attempt", to.node, undefined, { "db.operation.batch.size": size })
    return Effect.map(env.postMany(to.node, first.command, group, deadline), (withdraw) => {
      group.withdraw = withdraw
    })
  }

  encode({ protocol }: Group, index: number) {
    const request = this.command.toRequest(protocol, index)
    try {
      const body = request.encode()
      const oversize = oversizeBytes(body, this.env.settings.maxRequestBytes)
      if (NodeLimit.isExceeded(this.env.settings, body))
        this.#overNodeLimit = (this.#overNodeLimit ?? new Set()).add(index)
      if (oversize === undefined) return body
      this.#defer(index, warnOversized(this.env, request.command, this.#key(index), oversize))
      this.#settle(index, Result.succeed(request.whenTooLarge))
    } catch (defect) {
      this.#defer(index, Effect.die(defect))
    }
    this.#endFlight(1)
    return undefined
  }

  onReply(group: Group, index: number, reply: Reply): void {
    const request = this.command.toRequest(group.protocol, index)
    if (reply.status === tooLarge) {
      this.#defer(index, warnRefused(this.env, request, this.#key(index)))
      this.#settle(index, Result.succeed(request.whenTooLarge))
    } else {
      const decoded = request.decode(reply)
      if (!decoded.ok) {
        this.onFault(group, index, decoded.fault)
        return
      }
      group.failuresAtLastReply = this.#failures
      this.#settle(index, Result.succeed(decoded.answer))
      // A success clears the node's recent failures. `suspects` is read when the reply arrives, since other commands
      // may have failed after this command was sent.
      const { cluster } = this.env
      cluster.answered(group.to.node, this.#startedAt)
      if (cluster.suspects.has(group.to.node)) this.#defer(group, cluster.succeeded(group.to.node))
    }
    this.#endFlight(1)
  }

  onFault({ protocol: { dialect }, to: { node } }: Group, index: number, original: Failed["fault"]): void {
    // A node resets or refuses a request that is over its limit, so such a fault is blamed on the request's size.
    const fault = this.#overNodeLimit?.has(index) === true ? NodeLimit.blamingSize(original) : original
    const nodeSince = this.env.cluster.state.current.nodes.get(node)?.since
    this.#pending.push({ index, node, dialect, fault, nodeSince, ordinal: ++this.#failures })
    this.#endFlight(1)
  }

  /** Records that this many keys are no longer in flight, and wakes the fiber if it has something to do. */
  #endFlight(keys: number): void {
    this.#inFlight -= keys
    if (this.#inFlight > 0 && this.#pending.length === 0 && this.#deferred === undefined) {
      this.#startGrace()
      return
    }
    const wake = this.#wake
    this.#wake = undefined
    wake?.(Effect.void)
  }

  /**
   * Starts a short grace period, after which the batch ends if only prefetched keys are unanswered. That needs a first
   * answer, and keys on more than one node.
   */
  #startGrace(): void {
    const { guesses, keys } = this.command
    const isUnanswered = this.#inFlight === keys.length
    if (guesses === undefined || isUnanswered || (this.#groups.length === 1 && this.#groups[0]?.size === keys.length))
      return
    this.#grace ??= new Grace(this.env.deadlines, guesses, keys, this.#results, (results) => {
      for (const group of this.#groups) group.cancel()
      this.#results = results
      this.#pending = []
      this.#endFlight(this.#inFlight)
    })
    this.#grace.start(now(this.env))
  }

  /**
   * After an interruption or a defect, hands the requests in flight and the unreported failures to `abandoned`, which
   * follows them up, so that a dead node is still noticed.
   */
  #abandon(): void {
    const { abandoned, cluster } = this.env
    this.#grace?.end()
    const failures = this.#pending.flatMap((one) => failureOf(one, cluster.state.current) ?? [])
    for (const [node, fault] of new Map(failures.map(({ fault, node }) => [node, fault]))) {
      if (fault.reason !== "Redirected") abandoned.report(node, fault)
    }
    for (const group of this.#groups) group.abandon(abandoned, this.command.operation)
  }

  /** Runs keys as single commands. A key with a failed attempt continues from that attempt. */
  #runSingles(singles: Iterable<PendingKey>, state: ClusterState.ClusterState): Effect.Effect<void> {
    const { env } = this
    const { access, operation, toRequest } = this.command
    const oneByOne = Semaphore.makeUnsafe(1).withPermits(1)
    const run = (one: PendingKey) => {
      const [index, failed] = [indexOf(one), failureOf(one, state)]
      const command = keyCommand(env, {
        recorder: Telemetry.recorder(operation, undefined),
        key: this.#key(index),
        access,
        toRequest: (protocol) => toRequest(protocol, index),
        startedAt: this.#startedAt
      })
      // A node is dead after several failures in a row. So if it has replied since this key's attempt failed, the
      // cluster hears of that success before it counts the failure.
      const report: FirstAttempt["report"] = (node, ...failure) =>
        node === failed?.node && this.#hasRepliedSince(failed)
          ? oneByOne(Effect.andThen(env.cluster.succeeded(node), env.cluster.failed(node, ...failure)))
          : env.cluster.failed(node, ...failure)
      const hadNode = env.cluster.state.current.counts.live > 0
      const ended = Effect.result(runWithFailover(env, command, failed && { ...failed, report }, this.addEvent))
      return Effect.map(ended, (result) => {
        this.#settle(index, result)
        if (Result.isFailure(result) && result.failure._tag !== "KeyError")
          this.#sharedErrors().recordSingle(result.failure, hadNode)
      })
    }
    return Effect.forEach(singles, run, { concurrency: "unbounded", discard: true })
  }

  #hasRepliedSince({ node, ordinal }: Failed): boolean {
    return this.#groups.some(({ failuresAtLastReply, to }) => to.node === node && failuresAtLastReply >= ordinal)
  }

  #sharedErrors(): BatchErrors {
    this.#errors ??= new BatchErrors(this.env, (subject, effect) => this.#defer(subject, effect))
    return this.#errors
  }

  #fail(index: number, error: NoMoreServers | KeyError): void {
    this.#settle(index, Result.fail(error))
  }

  #defer(subject: unknown, effect: Effect.Effect<void>): void {
    this.#deferred = (this.#deferred ?? new Map()).set(subject, effect)
  }

  #settle(index: number, result: KeyResult<A>): void {
    this.#results[index] = result
    this.command.onResult?.(index, result)
  }

  #key(index: number): string {
    // Every index belongs to a key.
    return this.command.keys[index] as string
  }
}
