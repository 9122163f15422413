/**
 * One call of a `PgCache.query`, and the parts of the layer that serve it. It also counts and traces what becomes of
 * the call. A hit needs a **confirmation**, a query for new changes that was sent after the call began. Both take
 * sequence numbers from one counter. A miss runs a **load**, the user's function.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type { MissReason, NotStoredReason } from "../../cache/stats/Reasons.ts"
import * as StoreStats from "../../cache/stats/StoreStats.ts"
import type { Backend } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Redaction from "../../core/telemetry/Redaction.ts"
import type { Derived } from "../../tables/derive/Derive.ts"
import type { Refusal } from "../../tables/Refusal.ts"
import type { Log } from "../log/Log.ts"
import type { LoadCost } from "../memory/Account.ts"
import type { Content, Entry, Memory } from "../memory/Memory.ts"
import type { Definition } from "./Definition.ts"
import type { Load } from "./QueryLoad.ts"
import type { SharedKeys } from "./SharedKeys.ts"
import type { Sources } from "./Sources.ts"
import * as Tally from "./Tally.ts"

/** The option `audit`, for tests. It checks what each load has read, and compares each hit with fresh loads. */
export interface Auditor {
  /** Whether a confirmation might wait for a connection that a transaction around the caller holds unnoticed. */
  readonly confirmationMayDeadlock: () => boolean
  readonly aroundLoad: <A, E, R>(
    call: Call<A, E, R>,
    load: Load,
    effect: Effect.Effect<A, E, R>
  ) => Effect.Effect<A, E, R>
  /** Gets what the plans of a load's statements have shown, before the load records those rows. */
  readonly onRowsDerived: (load: Load, derived: Derived) => void
  readonly onStored: <A, E, R>(call: Call<A, E, R>, content: Content) => void
  readonly onHit: <A, E, R>(call: Call<A, E, R>, entry: Entry) => Effect.Effect<void, never, R>
}

/** The state of one layer. */
export interface Cache {
  /** Holds the layer's statistics and warnings. */
  readonly context: ClientContext
  readonly memory: Memory
  /** Sends the confirmations. It is undefined under `layerOff`, which caches nothing. */
  readonly log: Log | undefined
  /** The cache servers through which `layerShared` shares results among processes. */
  readonly servers: Backend | undefined
  /** Computes the part of a key on those servers that stands for the caller's services. */
  readonly sharedKeys: SharedKeys | undefined
  /** Watches the application's pools, and drops all entries when one changes its state, as by `SET search_path`. */
  readonly sources: Sources | undefined
  /** The code's version, from `layerShared`. A query without a `version` is shared only within one release. */
  readonly release: string | undefined
  readonly auditor: Auditor | undefined
  /** The layer's option `timeout`, in milliseconds. */
  readonly timeout: number
  /** The milliseconds for which the entries of a query without a `ttl` live, if the layer has that option. */
  readonly ttl: number | undefined
}

const [spanName, outcomeAttribute] = ["ghostdb getOrElse", "ghostdb.cache.outcome"]

/** A stack trace would cost more than all the rest of a hit, and only name this file. */
const spanOptions = { attributes: { "db.system.name": "ghostdb" }, captureStackTrace: false }

const spanOfHit = Effect.useSpan(
  spanName,
  { attributes: { ...spanOptions.attributes, [outcomeAttribute]: "hit" } },
  () => Effect.void
)

/** The `memoryKeyPrefix` that the first definition of a name would have, if it were not left empty. */
const prefixOfFirstDefinition = "%#1:"

/** A call of any query, for code that handles neither its effect nor its value. */
export interface AnyCall extends Omit<Call<unknown, unknown, unknown>, "query" | "effect" | "traced"> {
  readonly query: Omit<Definition<unknown, unknown>, "entries" | "project">
}

export class Call<A, E, R> {
  readonly cache: Cache
  readonly query: Definition<A, R>
  /** The key on the servers and in messages. */
  readonly key: string
  /** The only argument, or the list of several. */
  readonly args: unknown
  /** The user's function, applied to them. */
  readonly effect: Effect.Effect<A, E, R>
  readonly fiber: Fiber.Fiber<unknown, unknown>
  readonly context: Context.Context<never>
  /** The loads of this layer that the call is a part of. They inherit its rows. */
  readonly outer: ReadonlyArray<Load>
  /** The sequence number at which the read counts as begun. */
  since = 0
  /** Whether a confirmation with a higher sequence number has been applied. */
  isConfirmed = false
  /** Whether it is known to miss, and so loads without waiting for that confirmation. */
  skipsConfirmation = false
  /** What the load is charged to its query, to judge whether caching pays. Set once the miss is found worth caching. */
  loadCost: LoadCost | undefined
  readonly clock: Clock.Clock
  readonly #recorder: StoreStats.Recorder
  #memoryKey = ""
  /** How many services were part of the query's keys when the key in memory was computed. */
  #serviceCount = -1
  #outcome: "Hit" | "Miss" | "Shared" = "Miss"
  #missReason: MissReason | undefined
  #notStored: NotStoredReason | undefined

  constructor(
    cache: Cache,
    query: Definition<A, R>,
    key: string,
    args: unknown,
    effect: Effect.Effect<A, E, R>,
    fiber: Fiber.Fiber<unknown, unknown>,
    outer: ReadonlyArray<Load>
  ) {
    this.cache = cache
    this.query = query
    this.key = key
    this.args = args
    this.effect = effect
    this.fiber = fiber
    this.context = fiber.context
    this.outer = outer
    this.clock = fiber.getRef(Clock.Clock)
    this.#recorder = StoreStats.of(cache.context, query.entries.name)
  }

  /**
   * The key in memory: `key`, after a prefix for the caller's instances of the Effect services that the query's loads
   * have read. It changes when a load reads a new service.
   */
  get memoryKey(): string {
    if (this.#serviceCount !== this.query.services.known.length) this.refreshKey()
    return this.#memoryKey
  }

  get tally(): Tally.Tally {
    return Tally.of(this.#recorder)
  }

  refreshKey(): void {
    const { memoryKeyPrefix, sameName, services } = this.query
    // A second definition of the name makes entries from the servers ambiguous: they may be the results of either. So
    // the first definition, which has had no prefix, gets one then, and no longer finds the entries it has fetched.
    const isAmbiguous = memoryKeyPrefix === "" && this.cache.servers !== undefined && sameName.count > 1
    const own = isAmbiguous ? prefixOfFirstDefinition : memoryKeyPrefix
    this.#memoryKey = services.prefixOf(this.context) + own + this.key
    this.#serviceCount = services.known.length
  }

  /** Whether the arguments still give the same key. The caller may have changed a class instance among them. */
  hasSameArguments(): boolean {
    try {
      return this.key.endsWith(this.query.encodeKey(this.args).key)
    } catch {
      // The arguments cannot be encoded. That is no change if they never could be, in which case the key is empty.
      return this.key === ""
    }
  }

  /**
   * Whether its result can be checked against the changes after some confirmation, and so can be stored. A call that
   * has skipped its own confirmation relies on an earlier one. Only in an outage does a miss rely on none.
   */
  get reliesOnConfirmation(): boolean {
    return this.isConfirmed || this.skipsConfirmation
  }

  /** Whether the call is part of an audit's fresh load. It is not the program's then, and so is not counted. */
  get isOfAudit(): boolean {
    return this.outer[0]?.rerun !== undefined
  }

  /** Whether the call's services are still open. Inside a shared load, they may be those of a caller who has left. */
  hasOwner(): boolean {
    return this.outer.every((load) => load.hasOwner())
  }

  countHit(): void {
    this.#countLookup("Hit")
  }

  /** Counts a call that has run a load, or has `"Shared"` another caller's. */
  countMiss(reason: MissReason, outcome: "Miss" | "Shared" = "Miss"): void {
    if (this.isOfAudit) return
    this.#missReason = reason
    this.#recorder.reads.missReasons.add(reason)
    this.#countLookup(outcome)
  }

  countLoad(exit: Exit.Exit<unknown, unknown>, millis: number): void {
    const isInterrupted = Exit.isFailure(exit) && Cause.hasInterrupts(exit.cause)
    if (!isInterrupted && !this.isOfAudit) this.#recorder.loaded(1, millis, Exit.isFailure(exit))
    if (Exit.isFailure(exit)) this.countNotStored(isInterrupted ? "interrupted" : "failed")
  }

  /**
   * Counts a result that was not stored. A `refusal` says what made the load unfit for caching, such as a write. The
   * metrics have one `reason` for all refusals, which only the layer's `stats` tell apart.
   */
  countNotStored(reason: NotStoredReason, refusal?: Pick<Refusal, "reason">): void {
    if (this.isOfAudit) return
    this.tally.onNotStored(refusal?.reason ?? reason)
    this.#notStored = reason
    this.#recorder.reads.notStored.add(reason)
  }

  /** Counts a result as not stored, and gives its value, after a warning of the refusal if one is due. */
  answerUnstored<V>(value: V, reason: NotStoredReason, refusal: Refusal | undefined): Effect.Effect<V> {
    this.countNotStored(reason, refusal)
    const warning = refusal && this.tally.warning(this.cache.context, this.query.name, refusal)
    return warning === undefined ? Effect.succeed(value) : Effect.as(warning, value)
  }

  /** Gives the read the span of a store's read, if there is a tracer. */
  traced(read: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    if (!Fibers.isTraced(this.fiber)) return read
    // A hit that has not waited is over by now, so nothing runs inside its span.
    if (this.#outcome === "Hit" && Eager.isSuccess(read)) return Effect.andThen(spanOfHit, read)
    const annotate = Effect.suspend(() =>
      Effect.annotateCurrentSpan({
        [outcomeAttribute]: this.#outcome.toLowerCase(),
        ...(this.#missReason && { "ghostdb.cache.miss_reason": this.#missReason }),
        ...(this.#notStored && { "ghostdb.cache.not_stored": this.#notStored })
      })
    )
    // `guard` hides the result from the tracer, and any error message that holds a key or a value.
    return Redaction.spanned((guard) => Effect.withSpan(guard(Effect.ensuring(read, annotate)), spanName, spanOptions))
  }

  #countLookup(outcome: "Hit" | "Miss" | "Shared"): void {
    this.#outcome = outcome
    this.#recorder.countLookup(outcome === "Hit")
    StoreStats.publish(this.cache.context, this.#recorder, outcome, this.key, this.clock)
  }
}
