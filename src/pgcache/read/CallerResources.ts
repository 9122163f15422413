/**
 * What a load that several callers share borrows from its first caller: the services of its context, and the stores of
 * its `AsyncLocalStorage`. Once that caller has left, any of them may close. A load that uses a closed one may catch
 * the failure and return a fallback, which looks like any other result. So `Ownership.ts` lets the load go on only
 * while a waiting caller has the same resources, which are then still open.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as AsyncStorage from "../../tables/observe/AsyncStorage.ts"
import * as Services from "./Services.ts"

/** Effect's own bookkeeping, which a caller has anew for each attempt or layer. */
const harmless: ReadonlySet<unknown> = new Set([Fibers.attemptKey, Layer.CurrentMemoMap.key])

export class CallerResources {
  readonly #context: Context.Context<never>
  /** Gives the store that a storage has in this caller's async context, from wherever it is called. */
  readonly #storeOf = AsyncContext.bind(AsyncStorage.peek)
  #services: ReadonlyMap<unknown, unknown> | undefined

  /** It must be called in the caller's fiber, whose async context it captures. */
  constructor(context: Context.Context<never>) {
    this.#context = context
  }

  get #allServices(): ReadonlyMap<unknown, unknown> {
    this.#services ??= new Map([...Fibers.callerServices(this.#context)].filter(([key]) => !harmless.has(key)))
    return this.#services
  }

  /** Whether another caller has the same stores in these storages. They then stay open while that caller waits. */
  storesAreHeldBy(other: CallerResources, storages: Iterable<AsyncStorage.Storage>): boolean {
    return Iterator.from(storages).every((storage) => Object.is(other.#storeOf(storage), this.#storeOf(storage)))
  }

  /**
   * Whether another caller has the same stores, without which it may not share a failure of this caller's load. Only
   * the storages that some load has read are compared, since no runtime lists them all.
   */
  hasSameStores(other: CallerResources): boolean {
    return this.storesAreHeldBy(other, Services.allStorages())
  }

  /**
   * Whether the given callers, whose loads are running, all have one resource that this caller lacks. If they are slow,
   * they may all hang on that resource, such as a pool, so this caller had better begin its own load than wait.
   */
  lackWhatAllHave([first, ...rest]: ReadonlyArray<CallerResources>): boolean {
    if (first === undefined) return false
    const lacks = (valueIn: (one: CallerResources) => unknown) => {
      const isHeldBy = (one: CallerResources) => Object.is(valueIn(one), valueIn(first))
      return valueIn(first) !== undefined && !isHeldBy(this) && rest.every(isHeldBy)
    }
    return (
      first.#allServices.keys().some((key) => lacks((one) => one.#allServices.get(key))) ||
      Services.allStorages().some((storage) => lacks((one) => one.#storeOf(storage)))
    )
  }

  /** Runs a load in a new scope, which stays open if the caller leaves. After the load, the caller's scope owns it. */
  inOwnScope<A, E, R>(load: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const ofCaller = Context.getOrUndefined(this.#context, Scope.Scope)
    if (ofCaller === undefined) return load
    const own = Scope.makeUnsafe()
    return Effect.onExit(Scope.provide(load, own), () =>
      own.state._tag === "Empty" ? Effect.void : Scope.addFinalizerExit(ofCaller, (exit) => Scope.close(own, exit))
    )
  }
}
