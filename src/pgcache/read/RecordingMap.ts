/**
 * Reports which services are read from a context. Effect has no hook for that, but a context keeps its services in a
 * `Map`. A {@link RecordingMap} takes that map's place, forwards each look-up to the real context, and reports it.
 */
import * as Context from "effect/Context"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Services from "./Services.ts"

export interface Listener {
  onGet(name: string, value: unknown, from: Context.Context<never>): void
  /** Is told that the services are copied or listed, after which they can be read unseen. */
  onCopy(): void
}

/** Above 0 while code runs whose reads have no part in a result. */
let muted = 0

export const isMuted = (): boolean => muted > 0

export const quietly = <A>(f: () => A): A => {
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

/** Its infinite size keeps Effect from copying it for speed. */
export class RecordingMap extends Map<string, unknown> implements Fibers.Lister {
  readonly listener: Listener
  readonly behind: Context.Context<never>
  /** The last name that it has not found. Effect asks `has` after each such `get`. */
  #absent: string | undefined

  constructor(listener: Listener, context: Context.Context<never>) {
    super()
    this.listener = listener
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
    if (muted === 0) this.listener.onGet(name, value, this.behind)
    // The cast is safe, since `CurrentLoggers` holds a set of loggers.
    return value !== undefined && name === Logger.CurrentLoggers.key ? quiet(value as Loggers) : value
  }

  #copied(): ReadonlyMap<string, unknown> {
    if (muted === 0) this.listener.onCopy()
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

export const listenerOf = (context: Context.Context<never>): Listener | undefined => {
  const map = Context.getOrUndefined(context, Fibers.Lister)
  return map instanceof RecordingMap ? map.listener : undefined
}
