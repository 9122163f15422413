/**
 * Wraps the tracer of a load (a computation of a cached value), to learn from the spans of Effect's SQL client when the
 * load waits for the database. Such a wait is **excused**. Any other may keep the value out of the cache.
 */
import type * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Tracer from "effect/Tracer"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as Readers from "./Readers.ts"
import * as Waits from "./Waits.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

export const onSpanEnd = (span: Tracer.Span, onEnd: (exit: Exit.Exit<unknown, unknown>) => void): void => {
  const { end } = span
  span.end = shortLived((time, exit) => {
    onEnd(exit)
    end.call(span, time, exit)
  })
}

/** For the span of each transaction, the function that ends its wait for a connection. */
const connectionWaits = new WeakMap<object, () => void>()

/**
 * Excuses the waits that belong to no statement of the user's: that for a transaction's connection, which ends with the
 * span of `BEGIN`, and those for `BEGIN`, `COMMIT` and the like. The rest of the transaction's span is the user's code.
 */
const onSpan = (span: Tracer.Span, fiber: AnyFiber): void => {
  if (span.name === "sql.transaction") {
    const endWait = Waits.excuse(fiber)
    connectionWaits.set(span, endWait)
    onSpanEnd(span, endWait)
  } else if (span.kind === "client" && /^(?:BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE)\b/.test(span.name)) {
    const endConnectionWait = span.parent._tag === "Some" ? connectionWaits.get(span.parent.value) : undefined
    if (endConnectionWait === undefined) return
    onSpanEnd(span, Waits.excuse(fiber))
    endConnectionWait()
  }
}

const evaluate = "~effect/Effect/evaluate"

type AroundStep = NonNullable<Tracer.Tracer["context"]>

/** A fiber's step that a tracer runs. Inside it, reads of an `AsyncLocalStorage` are the program's again. */
class TracedStep<X> {
  readonly #step: { [evaluate](fiber: AnyFiber): X }
  readonly #fiber: AnyFiber

  constructor(step: { [evaluate](fiber: AnyFiber): X }, fiber: AnyFiber) {
    this.#step = step
    this.#fiber = fiber
  }

  [evaluate](): X {
    const before = Readers.setTracing(false)
    try {
      return this.#step[evaluate](this.#fiber)
    } finally {
      Readers.setTracing(before)
    }
  }
}

/**
 * A load that reads an `AsyncLocalStorage` may have a result that is wrong for other callers. But a tracer reads its
 * own storage around each step of a fiber, which affects no result. This marks those reads as the tracer's, since
 * telling them by the call stack would be too slow.
 */
const contextAround =
  (context: AroundStep): AroundStep =>
  (step, fiber) => {
    const before = Readers.setTracing(true)
    try {
      return context(new TracedStep(step, fiber), fiber)
    } finally {
      Readers.setTracing(before)
    }
  }

export const tracerAround = (outer: Tracer.Tracer): Tracer.Tracer => ({
  // Nobody receives the spans of Effect's default tracer. With `isSilent`, the cache does not count this wrapper as an
  // installed tracer either.
  ...(outer === Tracer.nativeTracer && { isSilent: true }),
  ...(outer.context && { context: contextAround(outer.context.bind(outer)) }),
  span: (options) => {
    const [span, fiber] = [outer.span(options), Fiber.getCurrent()]
    if (fiber !== undefined) onSpan(span, fiber)
    return span
  }
})
