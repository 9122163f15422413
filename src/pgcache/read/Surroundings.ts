/**
 * What a load gets from its first caller: the services of its context, and the stores of its `AsyncLocalStorage`. Once
 * that caller has left, any of them may close, and nothing shows whether the load uses it. If it does, it may catch the
 * failure and give a fallback, which looks like any other result.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"

/** The services that Effect makes for each request or attempt, and that hold nothing which a query could use. */
const harmless: ReadonlySet<unknown> = new Set([
  "effect/http/HttpServerRequest",
  "effect/http/ParsedSearchParams",
  "effect/http/HttpRouter/RouteContext",
  "effect/http/HttpEffect/CurrentRequestState",
  Fibers.attemptKey,
  Layer.CurrentMemoMap.key
])

/** A value with more parts is not searched any further. */
const mostParts = 1000

/** The parts of plain data, such as a user's record. It is undefined for whatever has a function or a class. */
const partsOf = (value: unknown): ReadonlyArray<unknown> | undefined => {
  const parts = [value]
  // The loop also visits what it adds.
  for (const part of parts) {
    if (typeof part === "function") return undefined
    if (typeof part !== "object" || part === null || part instanceof Date) continue
    if (![Object.prototype, Array.prototype, null].includes(Object.getPrototypeOf(part))) return undefined
    for (const key of Reflect.ownKeys(part)) {
      const member = Object.getOwnPropertyDescriptor(part, key)
      if (parts.push(member?.get ?? member?.value) > mostParts) return undefined
    }
  }
  return parts
}

export class Surroundings {
  readonly #context: Context.Context<never>
  readonly #stores = AsyncContext.stores()
  #all: ReadonlyMap<unknown, unknown> | undefined

  /** It must be made in the caller's fiber. */
  constructor(context: Context.Context<never>) {
    this.#context = context
  }

  get all(): ReadonlyMap<unknown, unknown> {
    this.#all ??= new Map([...Fibers.callerServices(this.#context), ...this.#stores()])
    return this.#all
  }

  /**
   * For a caller that is leaving: makes the test of whether all these are still open. That is known of what a waiting
   * caller has too, and of plain data that has not changed.
   */
  watch(): (waiting: Surroundings) => boolean {
    const held = [...this.all].flatMap(([key, value]) =>
      harmless.has(key) ? [] : { key, value, parts: partsOf(value) }
    )
    return ({ all }) =>
      held.every(({ key, parts, value }) => {
        if (all.get(key) === value) return true
        const present = parts && partsOf(value)
        return present?.length === (parts?.length ?? -1) && present.every((part, at) => Object.is(part, parts?.[at]))
      })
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
