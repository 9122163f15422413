/**
 * One command on many keys, as one operation. The keys of a node go to it in few writes; replies are read as they come,
 * without a fiber for each. If a node's dialect is unknown, an attempt has failed, or there is no node, a few keys are run as single
 * commands. These find out which nodes are live, and the other keys follow.
 */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Tracer from "effect/Tracer"
import type { KeyResult } from "../cache/ManyKeys.js"
import * as ClusterState from "../cluster/ClusterState.js"
import { type Fault, KeyError, type NoMoreServers } from "../model/GhostDBError.js"
import type { Reply } from "../model/Wire.js"
import * as Dialects from "../protocol/Dialects.js"
import type * as Protocol from "../protocol/Protocol.js"
import * as Fibers from "../runtime/Fibers.js"
import * as CommandSpan from "../telemetry/CommandSpan.js"
import * as Telemetry from "../telemetry/Telemetry.js"
import type { Exchanges } from "../transport/Transport.js"
import {
  type Environment,
  earlierOn,
  elapsed,
  type FirstAttempt,
  keyError,
  noMoreServers,
  now,
  oversizeBytes,
  prepare,
  type ToRequest,
  tooLarge,
  warnOversized,
  warnRefused
} from "./Command.js"
import { keyCommand, routeKey, runKeyed } from "./Execute.js"
import { lateFailure, runWithFailover } from "./Failover.js"

/** The command on many keys. */
export interface ManyCommand<A> {
  readonly operation: Telemetry.Operation
  readonly access: "read" | "write"
  readonly keys: ReadonlyArray<string>
  /** Called for each attempt and for its reply. */
  readonly toRequest: (protocol: Protocol.Protocol, index: number) => Protocol.Request<A>
  /** Called with each result as soon as it is there. */
  readonly onResult?: ((index: number, result: KeyResult<A>) => void) | undefined
}

/** The maximum number of keys that take the path of a single command at a time. */
const maxSingles = 64

/**
 * Runs a command on many keys. Returns their results, in the order of the keys, in a new array. It never fails. A value that
 * is not JSON is a defect, and the remaining keys are not sent.
 */
export const runMany = <A>(env: Environment, batch: ManyCommand<A>): Effect.Effect<Array<KeyResult<A>>> =>
  Effect.withFiberRuntime((fiber) => {
    const { keys, operation } = batch
    const [key] = keys
    if (key === undefined) return Effect.succeed([])
    if (keys.length === 1) {
      const single = runKeyed(env, env.recorder(operation), key, batch.access, (protocol) =>
        batch.toRequest(protocol, 0)
      )
      return Effect.map(Effect.either(single), (result) => [result])
    }
    return env.isTraced(fiber) ? traced(batch, (span) => run(env, batch, span)) : run(env, batch, undefined)
  })

/** A batch with a span. Each kind of event is recorded once for a node, not once for a key. */
const traced = <A>(
  { keys, operation }: ManyCommand<A>,
  use: (span: Pick<Tracer.Span, "event">) => Effect.Effect<Array<KeyResult<A>>>
): Effect.Effect<Array<KeyResult<A>>> =>
  CommandSpan.many(CommandSpan.ghostdb, Telemetry.batchOf(operation), keys, (span) => {
    const recorded = new Set<string>()
    const event: Tracer.Span["event"] = (name, time, attributes) => {
      const kind = `${name} ${attributes?.["server.address"]} ${attributes?.["error.type"]}`
      if (recorded.has(kind)) return
      recorded.add(kind)
      const node = attributes?.["server.address"]
      span.event(name, time, { ...attributes, ...(typeof node === "string" ? Telemetry.nodeAttributes(node) : {}) })
    }
    return use({ event })
  })

/**
 * Keys that go to one node together. Like {@link KeysExchanges}, it is a class and not a literal, for the same reason as
 * `KeyRequest` in protocol/.
 */
class NodeKeys {
  readonly indices: Array<number> = []
  /** The place of its last reply among the outcomes of the batch. */
  repliedAt = 0
  withdraw: (() => void) | undefined

  constructor(
    readonly node: string,
    readonly protocol: Protocol.Protocol,
    /** Those posted before. */
    readonly before: NodeKeys | undefined
  ) {}
}

/** An attempt that failed, and its place among the outcomes of the batch. */
interface Failed extends FirstAttempt {
  readonly at: number
  /** Since when the node had been live, or dead. */
  readonly since: number | undefined
}

/** A key that takes the path of a single command. */
interface SingleKey {
  readonly index: number
  readonly failed: Failed | undefined
}

/** The requests of a group. */
class KeysExchanges implements Exchanges {
  constructor(
    readonly size: number,
    readonly body: Exchanges["body"],
    readonly onReply: Exchanges["onReply"],
    readonly onFault: Exchanges["onFault"],
    readonly earlier: Exchanges["earlier"]
  ) {}
}

/** Interruptible only while it waits, so that requests without an outcome are always withdrawn. */
const run = <A>(env: Environment, batch: ManyCommand<A>, span: Pick<Tracer.Span, "event"> | undefined) =>
  Effect.uninterruptibleMask((restore) => new BatchRun(env, batch, span, restore).results)

/**
 * One batch in flight. What only failures need is made at the first failure: it would be a third of what a batch of ten keys
 * allocates.
 */
class BatchRun<A> {
  private readonly startedAt: number
  private readonly deadline: number
  private readonly recorder: Telemetry.BatchRecorder
  private outcomes: Array<KeyResult<A>>
  /** Keys that have no result and are not in flight. */
  private pending: Array<number>
  /** Of those, the ones whose attempt failed. */
  private failed: Map<number, Failed> | undefined
  /** The number of keys in flight. */
  private open = 0
  private outcomeCount = 0
  /** The latest keys that went to a node together. */
  private posted: NodeKeys | undefined
  /** Suspect nodes that have replied. */
  private redeemed: Set<string> | undefined
  /** Log messages and updates of the cluster that are still to be run. */
  private deferred: Effect.Effect<void> | undefined
  private errors: Map<string, NoMoreServers> | undefined
  /** The last error of a single command. */
  private lastError: NoMoreServers | undefined
  /** The error of keys when no node was left, and the number of deaths at that time. */
  private exhausted: { readonly error: NoMoreServers; readonly deaths: number } | undefined
  private defect: { readonly defect: unknown } | undefined
  private wake: (() => void) | undefined
  /** Held while a failure is counted that a later reply has outdated: two at once would count as two in a row. */
  private oneByOne: Effect.Semaphore | undefined

  constructor(
    private readonly env: Environment,
    private readonly batch: ManyCommand<A>,
    private readonly span: Pick<Tracer.Span, "event"> | undefined,
    private readonly restore: <B, E, R>(effect: Effect.Effect<B, E, R>) => Effect.Effect<B, E, R>
  ) {
    this.startedAt = env.startedAt ?? now(env)
    this.deadline = this.startedAt + env.settings.deadline
    this.recorder = env.batchRecorder(batch.operation)
    this.outcomes = new Array(batch.keys.length)
    this.pending = []
    for (let index = 0; index < batch.keys.length; index++) {
      const error = keyError(this.key(index))
      if (error === undefined) this.pending.push(index)
      else this.fail(index, error)
    }
  }

  get results(): Effect.Effect<Array<KeyResult<A>>> {
    return Effect.catchAllCause(this.proceed, (cause) => {
      for (let posted = this.posted; posted !== undefined; posted = posted.before) posted.withdraw?.()
      return Effect.failCause(cause)
    })
  }

  /** Sends what can be sent, handles the rest, and repeats until all keys have their results. */
  private readonly proceed: Effect.Effect<Array<KeyResult<A>>> = Effect.suspend(() => {
    if (this.defect !== undefined) return Effect.die(this.defect.defect)
    if (this.redeemed !== undefined || this.deferred !== undefined)
      return Effect.zipRight(this.restore(this.runDeferred), this.proceed)
    if (this.pending.length > 0) return this.send()
    if (this.open > 0) return Effect.zipRight(this.restore(this.change), this.proceed)
    this.recorder.ended(elapsed(this.env, this.startedAt))
    const { outcomes } = this
    // Effect refers to what has waited until the next full garbage collection: it must not keep all the values.
    this.outcomes = []
    return Effect.succeed(outcomes)
  })

  /** Waits until there is something to do. */
  private readonly change = Fibers.async<void>((resume) => {
    if (this.open === 0 || this.hasWork) return resume(Effect.void)
    this.wake = () => {
      this.wake = undefined
      resume(Effect.void)
    }
  })

  private get hasWork(): boolean {
    return (
      this.pending.length > 0 || this.redeemed !== undefined || this.deferred !== undefined || this.defect !== undefined
    )
  }

  /** Sends the pending keys, and proceeds. Those that must wait for others stay pending. */
  private send(): Effect.Effect<Array<KeyResult<A>>> {
    const groups = new Map<string, NodeKeys>()
    const singles: Array<SingleKey> = []
    const indices = this.pending
    this.pending = []
    const time = now(this.env)
    if (time >= this.deadline) {
      for (const index of indices) this.expire(index)
      return this.proceed
    }
    const state = this.env.cluster.state.current
    const isWrite = this.batch.access === "write"
    /** Nodes that a single command is about to try first. */
    let greeted: Set<string> | undefined
    for (const index of indices) {
      const key = this.key(index)
      const failed = this.failureOf(index, state)
      const to = routeKey(this.env, state, key, this.batch.access, time)
      if (to === "no node" && this.exhausted?.deaths === state.deaths) {
        this.fail(index, this.exhausted.error)
        continue
      }
      if (typeof to === "string" || to.dialect === undefined || failed?.node === to.node) {
        // "gone" is about the key's own node, so the outcome of another key says nothing about it.
        const isFirst =
          typeof to === "string" ? to === "gone" || !greeted?.has(to) : failed !== undefined || !greeted?.has(to.node)
        greeted ??= new Set()
        greeted.add(typeof to === "string" ? to : to.node)
        if (isFirst && singles.length < maxSingles) singles.push({ index, failed })
        else this.pending.push(index)
        continue
      }
      if (failed !== undefined) this.failOver(index, failed)
      const known = Dialects.protocolOf(to.dialect, to.fences)
      const write: ToRequest<A> | undefined = isWrite ? (protocol) => this.batch.toRequest(protocol, index) : undefined
      const protocol = prepare(this.env, known, key, to, time, write)
      if (protocol === undefined) {
        this.fail(index, new KeyError({ key, reason: "Empty" }))
        continue
      }
      const name = protocol.absent === undefined ? to.node : `${to.node} ${protocol.absent}`
      let group = groups.get(name)
      if (group === undefined) {
        group = new NodeKeys(to.node, protocol, this.posted)
        this.posted = group
        groups.set(name, group)
      }
      group.indices.push(index)
    }
    let next =
      singles.length === 0 ? this.proceed : Effect.zipRight(this.restore(this.runSingles(singles)), this.proceed)
    for (const group of groups.values()) next = Effect.zipRight(this.post(group), next)
    return next
  }

  /** A key's failed attempt; undefined if its node has died and come back since, which makes the failure obsolete. */
  private failureOf(index: number, state: ClusterState.ClusterState): Failed | undefined {
    const failed = this.failed?.get(index)
    if (failed === undefined || !ClusterState.isLive(state, failed.node)) return failed
    return state.nodes.get(failed.node)?.since === failed.since ? failed : undefined
  }

  /** Sends the keys of a node. */
  private post(group: NodeKeys): Effect.Effect<void> {
    const { env } = this
    const { indices, node, protocol } = group
    const size = indices.length
    this.open += size
    env.attempts.attempted(node, size)
    this.addEvent("attempt", { "server.address": node, "db.operation.batch.size": size })
    const { command, earlier } = this.batch.toRequest(protocol, indices[0] ?? 0)
    const replaces = earlier === undefined || env.cluster.state.current.nodes.get(node)?.replaces === true
    const exchanges = new KeysExchanges(
      size,
      (at) => this.encode(group, indices[at] ?? 0),
      (at, reply) => this.onReply(group, indices[at] ?? 0, reply),
      (at, fault) => this.attemptFailed(group, indices[at] ?? 0, fault),
      replaces ? undefined : (at) => this.earlier(group, indices[at] ?? 0)
    )
    return Effect.map(env.postMany(node, command, exchanges, this.deadline), (withdraw) => {
      group.withdraw = withdraw
    })
  }

  private earlier({ node, protocol }: NodeKeys, index: number) {
    return earlierOn(this.env, this.batch.toRequest(protocol, index), this.key(index), node)
  }

  private encode({ protocol }: NodeKeys, index: number) {
    const request = this.batch.toRequest(protocol, index)
    try {
      const body = request.encode()
      const oversize = oversizeBytes(body, this.env.settings.maxRequestBytes)
      if (oversize === undefined) return body
      this.defer(warnOversized(this.env, request.command, this.key(index), oversize))
      this.succeed(index, request.whenTooLarge)
    } catch (defect) {
      this.defect = { defect }
    }
    this.end()
    return undefined
  }

  private onReply(from: NodeKeys, index: number, reply: Reply): void {
    const request = this.batch.toRequest(from.protocol, index)
    if (reply.status === tooLarge) {
      this.defer(warnRefused(this.env, request, this.key(index)))
      this.succeed(index, request.whenTooLarge)
      this.end()
      return
    }
    const decoded = request.decode(reply)
    if (!decoded.ok) {
      this.attemptFailed(from, index, decoded.fault)
      return
    }
    from.repliedAt = ++this.outcomeCount
    this.succeed(index, decoded.answer)
    // Checked now, since other commands may have failed after this one was sent.
    if (this.env.cluster.suspects.has(from.node)) {
      this.redeemed ??= new Set()
      this.redeemed.add(from.node)
    }
    this.end()
  }

  private attemptFailed({ node, protocol: { dialect } }: NodeKeys, index: number, fault: Fault): void {
    const since = this.env.cluster.state.current.nodes.get(node)?.since
    this.failed ??= new Map()
    this.failed.set(index, { node, dialect, fault, at: ++this.outcomeCount, since })
    this.pending.push(index)
    this.end()
  }

  /** One key is no longer in flight. */
  private end(): void {
    this.open -= 1
    if (this.open === 0 || this.hasWork) this.wake?.()
  }

  private get runDeferred(): Effect.Effect<void> {
    const { deferred = Effect.void, redeemed = [] } = this
    this.deferred = undefined
    this.redeemed = undefined
    return Effect.zipRight(Effect.forEach(redeemed, this.env.cluster.succeeded, { discard: true }), deferred)
  }

  private runSingles(singles: ReadonlyArray<SingleKey>): Effect.Effect<void> {
    return Effect.forEach(singles, (single) => this.runSingle(single), { concurrency: "unbounded", discard: true })
  }

  /** Runs a key as a single command, which continues after the key's failed attempt. */
  private runSingle({ failed, index }: SingleKey): Effect.Effect<void> {
    const { access, operation, toRequest } = this.batch
    const recorder: Telemetry.Recorder = { operation, succeeded: () => {}, failed: () => {} }
    const command = keyCommand(this.env, {
      recorder,
      key: this.key(index),
      access,
      toRequest: (protocol) => toRequest(protocol, index),
      startedAt: this.startedAt
    })
    this.failed?.delete(index)
    const hadNode = this.env.cluster.state.current.counts.live > 0
    return Effect.match(
      runWithFailover(failed === undefined ? this.env : this.forgiving(failed), command, failed, this.span),
      {
        onFailure: (error) => {
          this.fail(index, error)
          if (error._tag === "KeyError") return
          this.lastError = error
          const { counts, deaths } = this.env.cluster.state.current
          if (!hadNode && counts.live === 0) this.exhausted = { error, deaths }
        },
        onSuccess: (answer) => this.succeed(index, answer)
      }
    )
  }

  /**
   * A node that has answered other keys since is not failing. Such failures do not count as consecutive, just as if the
   * commands had run one by one.
   */
  private forgiving({ at, node: failedOn }: Failed): Environment {
    const { cluster } = this.env
    this.oneByOne ??= Effect.unsafeMakeSemaphore(1)
    const { oneByOne } = this
    const failed: typeof cluster.failed = (node, ...rest) =>
      node === failedOn && this.hasReplied(node, at)
        ? oneByOne.withPermits(1)(Effect.zipRight(cluster.succeeded(node), cluster.failed(node, ...rest)))
        : cluster.failed(node, ...rest)
    return { ...this.env, cluster: { ...cluster, failed } }
  }

  /** Fails over to another node: other commands have found that the key's node is dead or no longer leads. */
  private failOver(index: number, { fault, node }: Failed): void {
    this.failed?.delete(index)
    this.env.attempts.failed(node, fault.reason)
    this.env.attempts.failedOver()
    const attributes = { "server.address": node, "error.type": fault.reason }
    this.addEvent("attempt failed", attributes)
    this.addEvent("failover", attributes)
  }

  /** The deadline passed before the key had a result. Keys with the same failure share the error, and count once. */
  private expire(index: number): void {
    const { cluster } = this.env
    const failed = this.failed?.get(index)
    if (failed === undefined) {
      this.lastError ??= noMoreServers(ClusterState.deaths(cluster.state.current))
      this.fail(index, this.lastError)
      return
    }
    const { fault, node } = failed
    this.env.attempts.failed(node, fault.reason)
    this.errors ??= new Map()
    let error = this.errors.get(`${node} ${fault.reason}`)
    if (error === undefined) {
      error = noMoreServers([lateFailure(this.env, node, fault)])
      this.errors.set(`${node} ${fault.reason}`, error)
      if (this.failureOf(index, cluster.state.current) !== undefined) this.blame(failed)
    }
    this.fail(index, error)
  }

  /** Counts the failure of a key whose deadline has passed against its node. */
  private blame({ fault, node }: Failed): void {
    const { cluster } = this.env
    if (fault.reason === "Deadline" || fault.reason === "AttemptTimeout") this.defer(cluster.unanswered(node))
    if (fault.reason !== "Deadline") this.defer(cluster.timedOut(node, fault))
  }

  /** Schedules an effect, which the batch waits for. */
  private defer(effect: Effect.Effect<void>): void {
    this.deferred = this.deferred === undefined ? effect : Effect.zipRight(this.deferred, effect)
  }

  private succeed(index: number, answer: A): void {
    this.outcomes[index] = Either.right(answer)
    this.batch.onResult?.(index, this.outcomes[index])
    this.recorder.succeeded(answer)
  }

  private fail(index: number, error: NoMoreServers | KeyError): void {
    this.outcomes[index] = Either.left(error)
    this.batch.onResult?.(index, this.outcomes[index])
    this.recorder.failed(error._tag)
  }

  /** Whether a node has answered since. */
  private hasReplied(node: string, since: number): boolean {
    for (let keys = this.posted; keys !== undefined; keys = keys.before) {
      if (keys.node === node && keys.repliedAt > since) return true
    }
    return false
  }

  private key(index: number): string {
    // Every index belongs to a key.
    return this.batch.keys[index] as string
  }

  private addEvent(event: string, attributes: Record<string, unknown>): void {
    this.span?.event(event, Fibers.unixNanos(this.env.clock), attributes)
  }
}
