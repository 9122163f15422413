/**
 * What a load gets from its first caller: the services of its context, and the stores of its `AsyncLocalStorage`. Once
 * that caller has left, any of them may close. A load that uses one may then catch the failure and give a fallback, which
 * looks like any other result. `Spy.ts` shows which of them it uses.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"

/** Effect's own bookkeeping, which a caller has anew for each attempt or layer. */
const harmless: ReadonlySet<unknown> = new Set([Fibers.attemptKey, Layer.CurrentMemoMap.key])

export class Surroundings {
  readonly #context: Context.Context<never>
  readonly #listStores = AsyncContext.stores()
  #listed: ReadonlyMap<unknown, unknown> | undefined
  #held: ReadonlyMap<unknown, unknown> | undefined

  /** It must be made in the caller's fiber. */
  constructor(context: Context.Context<never>) {
    this.#context = context
  }

  get #stores(): ReadonlyMap<unknown, unknown> {
    this.#listed ??= new Map([...this.#listStores()].filter(([storage]) => !AsyncContext.isOwn(storage)))
    return this.#listed
  }

  get #all(): ReadonlyMap<unknown, unknown> {
    this.#held ??= new Map(
      [...Fibers.callerServices(this.#context), ...this.#stores].filter(([key]) => !harmless.has(key))
    )
    return this.#held
  }

  /** Whether another caller has the same stores in these storages. They are then open for as long as that one waits. */
  storesAreHeldBy(other: Surroundings, storages: Iterable<unknown>): boolean {
    return Iterator.from(storages).every((storage) => Object.is(other.#stores.get(storage), this.#stores.get(storage)))
  }

  hasSameStores(other: Surroundings): boolean {
    return this.storesAreHeldBy(other, [...this.#stores.keys(), ...other.#stores.keys()])
  }

  /** Whether these lack something that all of the others have. */
  lackCommon([first, ...rest]: ReadonlyArray<Surroundings>): boolean {
    if (first === undefined) return false
    return first.#all
      .entries()
      .some(([key, value]) => !this.#has(key, value) && rest.every((other) => other.#has(key, value)))
  }

  #has(key: unknown, value: unknown): boolean {
    return Object.is(this.#all.get(key), value)
  }

  /** Gives a load a scope that its caller's cannot close while it runs. What it has acquired then passes to that one. */
  inOwnScope<A, E, R>(load: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const ofCaller = Context.getOrUndefined(this.#context, Scope.Scope)
    if (ofCaller === undefined) return load
    const own = Scope.makeUnsafe()
    return Effect.onExit(Scope.provide(load, own), () =>
      own.state._tag === "Empty" ? Effect.void : Scope.addFinalizerExit(ofCaller, (exit) => Scope.close(own, exit))
    )
  }
}
