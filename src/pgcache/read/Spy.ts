/**
 * Records which services a load (a run of a cached query's function) reads from its caller's context, so that their
 * values can join its key. **Each service that may have shaped the result counts as read.** If a load reads
 * `CurrentUser`, Ann's result must not serve Bob.
 *
 * Effect has no hook for that, but a context keeps its services in a `Map`. So a load gets a {@link RecordingMap}: a
 * map that forwards each look-up to the caller's context, and reports it to the load's {@link Spy}.
 *
 * `Effect.provide` and the like copy that map, and the copy reports nothing. So from the first copy on, each context
 * that is set on a fiber of the load gets such a map too. If a copy does not go to a fiber at once, anything may be
 * read from it, and the whole context counts as read. A **store** is the value of an `AsyncLocalStorage`. A **batch**
 * is a run of a `RequestResolver`, which may serve several loads. A **fingerprint** is the text that stands for a
 * service's value in a key. A load's `recording` has its statements, and is open until the load ends.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as FeatureTests from "../../core/runtime/FeatureTests.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as SqlTransaction from "../../core/runtime/SqlTransaction.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as AsyncStorage from "../../tables/observe/AsyncStorage.ts"
import * as Observe from "../../tables/observe/Observe.ts"
import { Recording } from "../../tables/observe/Recording.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as Services from "./Services.ts"
import * as StoreReads from "./StoreReads.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** Above 0 while code runs whose reads have no part in a result. */
let muted = 0

const quietly = <A>(f: () => A): A => {
  muted++
  try {
    return f()
  } finally {
    muted--
  }
}

type Loggers = ReadonlySet<Logger.Logger<unknown, unknown>>

const quietLoggers = new WeakMap<Loggers, Loggers>()

/** Wraps loggers so that their reads are not recorded, since a logger may read a request's id from the fiber. */
const quiet = (loggers: Loggers): Loggers =>
  quietLoggers.getOrInsertComputed(loggers, () => {
    const made: Loggers = new Set(
      Array.from(loggers, (logger) => Logger.make((options) => quietly(() => logger.log(options))))
    )
    quietLoggers.set(made, made)
    return made
  })

/**
 * The context key for each service name that loads have asked for, or null for **plumbing**: logging, tracing and the
 * like, which shape no result.
 */
const keys = new Lru<string, Context.Key<never, unknown> | null>(10_000)

const keyUnlessPlumbing = (name: string) => {
  const known = keys.get(name)
  if (known !== undefined) return known
  const key = Services.isPlumbing(name) ? null : Services.keyOf(name)
  keys.set(name, key)
  return key
}

/** Stands in for the services of a context. Its size keeps Effect from copying it for speed. */
class RecordingMap extends Map<string, unknown> implements Fibers.Lister {
  readonly spy: Spy
  readonly behind: Context.Context<never>
  /** The last name that it has not found. Effect asks `has` after each such `get`. */
  #absent: string | undefined

  constructor(spy: Spy, context: Context.Context<never>) {
    super()
    this.spy = spy
    this.behind = context
  }

  override get size(): number {
    return Infinity
  }

  override has(name: string): boolean {
    return name !== this.#absent && this.#findsQuietly(name)
  }

  #findsQuietly(name: string): boolean {
    return quietly(() => Option.isSome(Context.getOption(this.behind, Services.keyOf(name))))
  }

  /** Lists the services. `Context.omit` does so without caching a plain map in the context, which would hide reads. */
  list(context: Context.Context<never>): ReadonlyMap<string, unknown> {
    return quietly(() => Context.omit()(context).mapUnsafe)
  }

  override get(name: string): unknown {
    // Asking for this pseudo-service is how the package finds the recording map of a context.
    if (name === Fibers.Lister.key) return this
    const found = Context.getOption(this.behind, Services.keyOf(name))
    if (Option.isNone(found)) this.#absent = name
    const value = Option.getOrUndefined(found)
    if (muted === 0) this.spy.onGet(name, value, this.behind)
    // The cast is safe, since `CurrentLoggers` holds a set of loggers.
    return value !== undefined && name === Logger.CurrentLoggers.key ? quiet(value as Loggers) : value
  }

  #copied(): ReadonlyMap<string, unknown> {
    if (muted === 0) this.spy.onCopy()
    return Fibers.mapOf(this.behind)
  }

  override keys() {
    return this.#copied().keys()
  }

  override values() {
    return this.#copied().values()
  }

  override entries() {
    return this.#copied().entries()
  }

  override [Symbol.iterator]() {
    return this.entries()
  }

  override forEach(f: (value: unknown, name: string, map: Map<string, unknown>) => void): void {
    this.#copied().forEach((value, name) => f(value, name, this))
  }
}

/** The spy that is told of the reads from a context. */
const spyOf = (context: Context.Context<never>): Spy | undefined => {
  const map = Context.getOrUndefined(context, Fibers.Lister)
  return map instanceof RecordingMap ? map.spy : undefined
}

export class Spy implements Waits.Reader {
  /** The services that the load has read, each with its fingerprint at that time. */
  readonly read = new Map<string, string>()
  readsRandom = false
  /** How often the load has read a service, and how often a store, counting repeated reads too. */
  serviceReads = 0
  storeReads = 0
  /** Is told of each further service. */
  onRead: ((name: string) => void) | undefined
  readonly #caller: Context.Context<never>
  readonly #waits: Waits.Waits
  /**
   * The fiber and its operation count (`step`) when the services were last copied, until a fiber gets that copy as its
   * context.
   */
  #pendingCopy: { readonly fiber: AnyFiber | undefined; readonly step: number | undefined } | undefined
  /** The names of the services that a batch of this load may have read, whether or not they are in `read`. */
  #batchReads: Set<string> | undefined
  /** True if the services were copied after the load's end, so that its batch may read any of them unseen. */
  #hasLateCopy = false

  constructor(caller: Context.Context<never>, waits: Waits.Waits) {
    this.#caller = caller
    this.#waits = waits
    waits.reader = this
  }

  /**
   * The same services, whose reads are recorded. The high `maxDepth` keeps Effect from copying them into a plain map
   * after a few services have been added.
   */
  around<R>(context: Context.Context<R>): Context.Context<R> {
    return Context.makeUnsafe(new RecordingMap(this, context), { maxDepth: 1000 })
  }

  /**
   * Records the look-up of a service. `from` is the caller's context, or a copy in which the load may have replaced it.
   */
  onGet(name: string, value: unknown, from: Context.Context<never>): void {
    const { recording } = this.#waits
    // After the load's end, a batch that it has begun may go on for other loads, which need to know what the batch
    // reads.
    if (!recording.isOpen && !recording.hasBegunBatch) return
    const key = keyUnlessPlumbing(name)
    if (name === Random.Random.key) this.readsRandom ||= Waits.recordingOf(Fiber.getCurrent()) === recording
    if (key === null) return
    this.serviceReads++
    this.#recordForBatches(name)
    if (this.read.has(name)) return
    // If the load has replaced its caller's service by its own, the caller's has not shaped the result.
    const callersValue = from === this.#caller ? value : this.#ofCallerQuietly(key)
    if (callersValue === undefined || Object.is(callersValue, value)) this.#record(key)
  }

  #ofCallerQuietly(key: Context.Key<never, unknown>): unknown {
    return quietly(() => Context.getOrUndefined(this.#caller, key))
  }

  /** The instances of `AsyncLocalStorage` that the load has read. */
  get storages(): ReadonlyArray<AsyncStorage.Storage> {
    return [...this.read.keys()].flatMap((name) => Services.storageOf(name) ?? [])
  }

  /** Also records the stores that the load reads, as do the loads around it. Call it in the load's async context. */
  watchStores(query: object): void {
    const { recording } = this.#waits
    // The load may have entered a store of its own by the time of a read, and only its caller's belongs in the key.
    const record = AsyncContext.bind((name: string) => quietly(() => this.#record(Services.keyOf(name))))
    AsyncStorage.watch(recording, (storage) => {
      if (muted > 0) return
      for (const outer of recording.outer) if (outer.isOpen) outer.onStore?.(storage)
      this.storeReads++
      const name = Services.nameOfStorage(storage)
      this.#recordForBatches(name)
      if (!this.read.has(name)) record(name)
      // This lets the query's other loads notice that a shared DataLoader may have run with this caller's store.
      StoreReads.record(query, name, this.read.get(name) ?? "")
    })
  }

  /** Called when the services are copied or listed. From now on, its fibers' contexts get recording maps too. */
  onCopy(): void {
    this.#hasLateCopy ||= !this.#waits.recording.isOpen
    if (!this.#waits.recording.isOpen) return
    this.serviceReads++
    // The previous copy has not gone to a fiber, so anything may be read from it unseen.
    if (this.#pendingCopy !== undefined && !this.#isCopying()) this.readAll()
    const fiber = Fiber.getCurrent()
    this.#pendingCopy = { fiber, step: fiber?.currentOpCount }
    if (fiber !== undefined && (Waits.isOfBatch(fiber) || this.sees(fiber.context)))
      this.#recordContextsOfOutsider(fiber)
    if (this.#waits.onFiber !== undefined) return
    for (const one of this.#waits.fibers) this.#recordContextsOf(one)
    this.#waits.onFiber = shortLived((one) => {
      this.#recordContextsOf(one)
      one.setContext(one.context)
    })
  }

  readAll(): void {
    if (!this.read.has(Services.wholeContext)) this.#record(Services.keyOf(Services.wholeContext))
  }

  /** Says that the load has ended, and gives the name of a service whose data has changed since it was read. */
  end(): string | undefined {
    if (this.#pendingCopy !== undefined) this.readAll()
    this.onRead = undefined
    return this.differenceTo(this.#caller)
  }

  /** The name of a service that the load has read, and that has another fingerprint in this context. */
  differenceTo(context: Context.Context<never>): string | undefined {
    for (const [name, fingerprint] of this.read)
      if (Services.fingerprintOf(context, Services.keyOf(name)) !== fingerprint) return name
    return undefined
  }

  /** Whether the reads from this context are reported to this spy. */
  sees(context: Context.Context<never>): boolean {
    return spyOf(context) === this
  }

  /**
   * Whether the load may use the answer of another load's batch, because all stores and services that the batch has
   * read are equal for both. If so, they count as read by this load too. `own` is the context of the fiber that has
   * made the request, and `within` runs a function in the batch's async context.
   */
  join({ context, readers, within }: Waits.BatchContext, own: Context.Context<never>): boolean {
    const other = spyOf(context)
    if (other === undefined) return false
    const spies = [this, other, ...readers].filter((reader) => reader instanceof Spy)
    const storages = new Set(
      spies.flatMap((spy) => spy.#readByBatches().flatMap(([name]) => Services.storageOf(name) ?? []))
    )
    // If the batch's load has ended, its reads of stores are no longer recorded, so all stores must be equal.
    const compared = other.#waits.recording.isOpen ? storages : Services.allStorages()
    for (const storage of compared) {
      const fingerprint = () =>
        quietly(() => Services.fingerprintOf(own, Services.keyOf(Services.nameOfStorage(storage))))
      if (within(fingerprint) !== fingerprint()) return false
    }
    if (other !== this && !this.#joinServices(other, context, own)) return false
    for (const storage of storages) this.#waits.recording.onStore?.(storage)
    return true
  }

  /** Takes on the reads of another load, whose batch has the context `theirs`, unless they would differ in `own`. */
  #joinServices(other: Spy, theirs: Context.Context<never>, own: Context.Context<never>): boolean {
    const { hasLeftBatch, recording } = other.#waits
    // If the other load has given up its request, the batch may run with the next caller's services. That does not
    // apply to a batch that is split by its callers, where each part has the context of a caller who is still there.
    if (hasLeftBatch && !Context.get(theirs, EnclosingLoads.IsPartOfBatch)) return false
    const hasOwnState = recording.refusal?.reason === "transaction" || recording.refusal?.reason === "session"
    if (hasOwnState || recording.isInOuterTransaction || other.#hasLateCopy) return false
    // A transaction may have settings of its own, and an old snapshot.
    if ((SqlTransaction.of(theirs) ?? SqlTransaction.of(own)) !== undefined) return false
    const provided = [...other.#providedIn(theirs), ...this.#providedIn(own)].map(Services.keyOf)
    const isSame = (key: Context.Key<never, unknown>) =>
      Services.fingerprintOf(theirs, key) === Services.fingerprintOf(own, key)
    const read = other.#readByBatches()
    const isOfCaller = ([name, fingerprint]: readonly [string, string]) =>
      Services.fingerprintOf(this.#caller, Services.keyOf(name)) === fingerprint
    if (!quietly(() => provided.every(isSame) && read.every(isOfCaller))) return false
    // Nothing shows whether the batch has read the `provided` services, and this load may have them from its caller.
    // Looking them up here records them.
    for (const key of provided) Context.getOrUndefined(own, key)
    for (const [name] of read) if (!this.read.has(name)) this.#record(Services.keyOf(name))
    this.readsRandom ||= other.readsRandom
    return true
  }

  #recordForBatches(name: string): void {
    if (Waits.isApartFromBatches(this.#waits)) return
    this.#batchReads ??= new Set()
    this.#batchReads.add(name)
  }

  /** The part of `read` that the other callers of its batches depend on. */
  #readByBatches(): ReadonlyArray<readonly [name: string, fingerprint: string]> {
    return [...this.read].filter(([name]) => name === Services.wholeContext || this.#batchReads?.has(name))
  }

  /** The names of the services that the load has put in place of its caller's. */
  #providedIn(context: Context.Context<never>): ReadonlyArray<string> {
    const [all, given] = [Fibers.mapOf(context), Fibers.mapOf(this.#caller)]
    const names = new Set([...all.keys(), ...given.keys()])
    return [...names].filter((name) => !Object.is(all.get(name), given.get(name)) && !Services.isPlumbing(name))
  }

  #record(key: Context.Key<never, unknown>): void {
    this.read.set(key.key, Services.fingerprintOf(this.#caller, key))
    this.onRead?.(key.key)
  }

  /** Whether the fiber that has made `#pendingCopy` is still in the same operation, as within one `Effect.provide`. */
  #isCopying(): boolean {
    const fiber = Fiber.getCurrent()
    return fiber !== undefined && this.#pendingCopy?.fiber === fiber && this.#pendingCopy.step === fiber.currentOpCount
  }

  /**
   * Patches a fiber that is not the load's, and its forks, since it may run with the load's context, as for a part of a
   * batch. At most one load does so for each fiber.
   */
  #recordContextsOfOutsider(fiber: AnyFiber): void {
    const onFork = (fork: AnyFiber) => {
      if (!this.#waits.recording.isOpen) return
      this.#recordContextsOfOutsider(fork)
      fork.setContext(fork.context)
    }
    if (!this.#waits.fibers.has(fiber) && Waits.onForks(fiber, onFork)) this.#recordContextsOf(fiber)
  }

  /**
   * Patches a fiber's `setContext`, so that each context that it gets during the load is wrapped in a recording map.
   */
  #recordContextsOf(fiber: AnyFiber): void {
    const { setContext } = fiber
    fiber.setContext = shortLived((context) => {
      const isSeen = !this.#waits.recording.isOpen || this.sees(context)
      if (!isSeen && this.#isCopying()) this.#pendingCopy = undefined
      // `instrumented` makes the context record the load's statements, clock reads and waits too.
      setContext.call(fiber, isSeen ? context : Observe.instrumented(this.around(context)))
    })
  }
}

/** Whether this version of Effect asks a context's map for each service, also after many reads and in a fork. */
export const works: () => boolean = FeatureTests.once(() => {
  const [often, once, never, added] = ["a", "b", "c", "d"].map((name) => Context.Service<never, number>(name))
  if (!often || !once || !never || !added) return false
  const caller = Context.make(often, 1).pipe(Context.add(once, 2), Context.add(never, 3))
  const spy = new Spy(caller, Waits.watch(new Recording([])))
  const forked = Effect.flatMap(Effect.forkChild(once, { startImmediately: true }), Fiber.join)
  const reads = Effect.provideService(Effect.andThen(Effect.replicateEffect(often, 50), forked), added, 4)
  const exit = Effect.runForkWith(spy.around(caller))(reads).pollUnsafe()
  return exit?._tag === "Success" && exit.value === 2 && [...spy.read.keys()].join() === "a,b"
})

export const missing: FeatureTests.Missing = {
  owner: "Effect",
  member: "the map in which a context looks each service up",
  consequence: "all services of a caller are part of the keys of PgCache, which costs hits"
}
