/**
 * Records which services a query's load reads from its caller's context, so that their values can join its key. **Each
 * service that may have shaped the result counts as read.** If a load reads `CurrentUser`, Ann's result must not serve
 * Bob. A **store**, the value of an `AsyncLocalStorage`, counts too.
 *
 * The load's context has a {@link RecordingMap}, which reports each look-up to the spy. But `Effect.provide` and the
 * like copy that map, and the copy reports nothing. So the spy follows copies:
 *
 * 1. The load calls `Effect.provide`, which lists the map. `onCopy` notes that, and patches the load's fibers.
 * 2. In the same operation, Effect sets the copy as the fiber's context. The patch wraps it in a recording map again.
 * 3. A copy that does not go to a fiber at once may be read unseen, so the whole context counts as read.
 *
 * `waits` tracks the load's fibers. Its `recording` collects the load's statements, and is open until the load ends. A
 * `RequestResolver`'s batch runs with the context of one load, its **host**. Another load may use its answer only if
 * each service that the batch has read is equal for both, and those services then count as read by that load too.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as FeatureTests from "../../core/runtime/FeatureTests.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as AsyncStorage from "../../tables/observe/AsyncStorage.ts"
import * as Observe from "../../tables/observe/Observe.ts"
import { Recording } from "../../tables/observe/Recording.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as BatchReads from "./BatchReads.ts"
import { isMuted, type Listener, listenerOf, quietly, RecordingMap } from "./RecordingMap.ts"
import * as Services from "./Services.ts"
import * as StoreReads from "./StoreReads.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** The context key for each name that loads have asked for, or null for one that shapes no result, as a logger. */
const keys = new Lru<string, Context.Key<never, unknown> | null>(10_000)

const keyUnlessPlumbing = (name: string) => {
  const known = keys.get(name)
  if (known !== undefined) return known
  const key = Services.isPlumbing(name) ? null : Services.keyOf(name)
  keys.set(name, key)
  return key
}

export class Spy implements Waits.Reader, Listener, BatchReads.LoadReads {
  readonly caller: Context.Context<never>
  readonly waits: Waits.Waits
  /** The services that the load has read, each with its **fingerprint** then: the text that stands for it in a key. */
  readonly read = new Map<string, string>()
  /** Whether the load has read Effect's `Random`, which keeps its result from being stored. */
  readsRandom = false
  /** These count repeated reads too. If one grows while the result is copied, a getter in it depends on the caller. */
  serviceReads = 0
  storeReads = 0
  onNewService: ((name: string) => void) | undefined
  /** What a batch of this load may have read, and whether a copy after the load's end lets it read anything unseen. */
  batchReads: Set<string> | undefined
  hasLateCopy = false
  /** The fiber that has last copied the services, and its operation count then, until a fiber gets that copy. */
  #pendingCopy: { readonly fiber: AnyFiber | undefined; readonly step: number | undefined } | undefined

  constructor(caller: Context.Context<never>, waits: Waits.Waits) {
    this.caller = caller
    this.waits = waits
    waits.reader = this
  }

  /**
   * The same services, whose reads are recorded. The high `maxDepth` keeps Effect from copying them into a plain map
   * after a few services have been added.
   */
  around<R>(context: Context.Context<R>): Context.Context<R> {
    return Context.makeUnsafe(new RecordingMap(this, context), { maxDepth: 1000 })
  }

  /** Records a look-up. `from` is the caller's context, or a copy in which the load may have replaced the service. */
  onGet(name: string, value: unknown, from: Context.Context<never>): void {
    const { recording } = this.waits
    // A resolver's batch that the load has begun may outlast it, and the batch's other callers depend on its reads.
    if (!recording.isOpen && !recording.hasBegunBatch) return
    const key = keyUnlessPlumbing(name)
    if (name === Random.Random.key) this.readsRandom ||= Waits.recordingOf(Fiber.getCurrent()) === recording
    if (key === null) return
    this.serviceReads++
    this.#recordForBatches(name)
    if (this.read.has(name)) return
    // If the load has replaced its caller's service by its own, the caller's has not shaped the result.
    const callersValue = from === this.caller ? value : this.#ofCallerQuietly(key)
    if (callersValue === undefined || Object.is(callersValue, value)) this.record(key)
  }

  #ofCallerQuietly(key: Context.Key<never, unknown>): unknown {
    return quietly(() => Context.getOrUndefined(this.caller, key))
  }

  /** The instances of `AsyncLocalStorage` that the load has read. */
  get storages(): ReadonlyArray<AsyncStorage.Storage> {
    return [...this.read.keys()].flatMap((name) => Services.storageOf(name) ?? [])
  }

  /** Also records the stores that the load reads, as do the loads around it. Call it in the load's async context. */
  watchStores(query: object): void {
    const { recording } = this.waits
    // The load may have entered a store of its own by the time of a read, and only its caller's belongs in the key.
    const recordAsCaller = AsyncContext.bind((name: string) => quietly(() => this.record(Services.keyOf(name))))
    AsyncStorage.watch(recording, (storage) => {
      if (isMuted()) return
      for (const outer of recording.outer) if (outer.isOpen) outer.onStore?.(storage)
      this.storeReads++
      const name = Services.nameOfStorage(storage)
      this.#recordForBatches(name)
      if (!this.read.has(name)) recordAsCaller(name)
      // This lets the query's other loads notice that a shared DataLoader may have run with this caller's store.
      StoreReads.record(query, name, this.read.get(name) ?? "")
    })
  }

  onCopy(): void {
    this.hasLateCopy ||= !this.waits.recording.isOpen
    if (!this.waits.recording.isOpen) return
    this.serviceReads++
    // The previous copy has not gone to a fiber, so anything may be read from it unseen.
    if (this.#pendingCopy !== undefined && !this.#isCopying()) this.readAll()
    const fiber = Fiber.getCurrent()
    this.#pendingCopy = { fiber, step: fiber?.currentOpCount }
    if (fiber !== undefined && (Waits.isOfBatch(fiber) || this.sees(fiber.context))) this.#patchOutsider(fiber)
    // At the first copy, it patches the load's running fibers, and has each later one patched as it starts.
    if (this.waits.onFiber !== undefined) return
    for (const one of this.waits.fibers) this.#patch(one)
    this.waits.onFiber = shortLived((one) => {
      this.#patch(one)
      one.setContext(one.context)
    })
  }

  readAll(): void {
    if (!this.read.has(Services.wholeContext)) this.record(Services.keyOf(Services.wholeContext))
  }

  /** Says that the load has ended, and gives the name of a service whose data has changed since it was read. */
  end(): string | undefined {
    if (this.#pendingCopy !== undefined) this.readAll()
    this.onNewService = undefined
    return this.differenceTo(this.caller)
  }

  /** The name of a service that the load has read, and that has another fingerprint in this context. */
  differenceTo(context: Context.Context<never>): string | undefined {
    for (const [name, fingerprint] of this.read)
      if (Services.fingerprintOf(context, Services.keyOf(name)) !== fingerprint) return name
    return undefined
  }

  sees(context: Context.Context<never>): boolean {
    return listenerOf(context) === this
  }

  /** Whether the load may use the answer of a resolver's batch. `own` is the context in which it made the request. */
  join(batch: Waits.BatchContext, own: Context.Context<never>): boolean {
    const host = listenerOf(batch.context)
    if (!(host instanceof Spy)) return false
    // A batch's reads of stores are reported to the load whose async context it has, which may be any of these.
    const involved = [this, host, ...batch.readers].filter((reader) => reader instanceof Spy)
    return BatchReads.join(this, host, involved, batch, own)
  }

  /** Notes a read for `join`, unless one of the load's own fibers makes it outside any batch, and so for no other. */
  #recordForBatches(name: string): void {
    if (Waits.isApartFromBatches(this.waits)) return
    this.batchReads ??= new Set()
    this.batchReads.add(name)
  }

  record(key: Context.Key<never, unknown>): void {
    this.read.set(key.key, Services.fingerprintOf(this.caller, key))
    this.onNewService?.(key.key)
  }

  /** Whether the fiber that has made `#pendingCopy` is still in the same operation, as within one `Effect.provide`. */
  #isCopying(): boolean {
    const fiber = Fiber.getCurrent()
    return fiber !== undefined && this.#pendingCopy?.fiber === fiber && this.#pendingCopy.step === fiber.currentOpCount
  }

  /**
   * Patches a fiber that is not the load's, and its forks. Such a fiber may run with the load's context, as when a
   * resolver runs a part of its batch with the services of that part's first caller. At most one load patches it.
   */
  #patchOutsider(fiber: AnyFiber): void {
    const onFork = (fork: AnyFiber) => {
      if (!this.waits.recording.isOpen) return
      this.#patchOutsider(fork)
      fork.setContext(fork.context)
    }
    if (!this.waits.fibers.has(fiber) && Waits.onForks(fiber, onFork)) this.#patch(fiber)
  }

  /** Patches a fiber's `setContext`, so that each context that it gets during the load has a recording map. */
  #patch(fiber: AnyFiber): void {
    const { setContext } = fiber
    // `shortLived` returns the function as it is, and only keeps V8 from allocating it among long-lived objects.
    fiber.setContext = shortLived((context) => {
      const isSeen = !this.waits.recording.isOpen || this.sees(context)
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
