/**
 * One call of a `PgCache.query`, and the parts of the layer that serve it. It also counts and traces what becomes of
 * the call. A hit needs a **confirmation**, a query for new changes that was sent after the call began. Both take
 * sequence numbers from one counter. A miss runs a **load**, the user's function.
 */
import * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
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

/** What an audit does with a call. `audit/Audit.ts` provides it. */
export interface Auditor {
  /** Whether a confirmation might wait for a connection that a transaction around the caller holds unnoticed. */
  readonly confirmationMayDeadlock: () => boolean
  /** Runs a load's effect, and then checks what it has read. */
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
  /** It holds the statistics and the warnings, as for a client. */
  readonly context: ClientContext
  readonly memory: Memory
  /** It is undefined under `layerOff`. */
  readonly log: Log | undefined
  /** The servers of `layerShared`. */
  readonly servers: Backend | undefined
  readonly sharedKeys: SharedKeys | undefined
  readonly sources: Sources | undefined
  /** The option `release` of `layerShared`. */
  readonly release: string | undefined
  readonly auditor: Auditor | undefined
  /** In milliseconds. */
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
  /** It is set once `Admission.ts` has found the miss worth caching. */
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

  /** Recomputes its key in memory from the services as they are now. */
  refreshKey(): void {
    const { memoryKeyPrefix, sameName, services } = this.query
    // While only one query has this name, its entries may come from the servers. Once a second has it, those entries
    // may be the other function's, so the key gets a prefix that leaves them behind.
    const own =
      memoryKeyPrefix === "" && this.cache.servers !== undefined && sameName.count > 1 ? "%#1:" : memoryKeyPrefix
    this.#memoryKey = services.prefixOf(this.context) + own + this.key
    this.#serviceCount = services.known.length
  }

  /** Whether its key still stands for its arguments. An instance among them is the caller's own, which may change. */
  hasSameArguments(): boolean {
    try {
      return this.key.endsWith(this.query.encodeKey(this.args).key)
    } catch {
      // A call whose arguments were no key from the start has none.
      return this.key === ""
    }
  }

  /** Whether its load relies on the last confirmation, so that its result can be stored. */
  get reliesOnConfirmation(): boolean {
    return this.isConfirmed || this.skipsConfirmation
  }

  /** Whether an audit has made this call. Such a call is not the program's, and so is not counted. */
  get isOfAudit(): boolean {
    return this.outer[0]?.rerun !== undefined
  }

  /** Whether its services are still open. Inside a load they are those of its first caller, who may have left. */
  hasOwner(): boolean {
    return this.outer.every((load) => load.hasOwner())
  }

  hit(): void {
    this.#countLookup("Hit")
  }

  /** Counts a call that has run a load, or has `"Shared"` another caller's. */
  missed(reason: MissReason, outcome: "Miss" | "Shared" = "Miss"): void {
    if (this.isOfAudit) return
    this.#missReason = reason
    this.#recorder.reads.missReasons.add(reason)
    this.#countLookup(outcome)
  }

  loaded(millis: number, hasFailed: boolean): void {
    if (!this.isOfAudit) this.#recorder.loaded(1, millis, hasFailed)
  }

  /** The metrics have one reason for all refusals, which only the layer's `stats` tell apart. */
  notStored(reason: NotStoredReason, refusal?: Pick<Refusal, "reason">): void {
    if (this.isOfAudit) return
    this.tally.onNotStored(refusal?.reason ?? reason)
    this.#notStored = reason
    this.#recorder.reads.notStored.add(reason)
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
    return Redaction.spanned((guard) => Effect.withSpan(guard(Effect.ensuring(read, annotate)), spanName, spanOptions))
  }

  #countLookup(outcome: "Hit" | "Miss" | "Shared"): void {
    this.#outcome = outcome
    this.#recorder.countLookup(outcome === "Hit")
    StoreStats.publish(this.cache.context, this.#recorder, outcome, this.key, this.clock)
  }
}
