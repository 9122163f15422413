/**
 * Runs the cache's own queries on the application's pools (each a `Source`). They find out which rows a statement has
 * read: by its `EXPLAIN` plan, and by **key lookups**, which read the values on which it joins its tables.
 *
 * A caller waits for such a query only until its deadline. The query is then **overdue**, but goes on, since an
 * interruption could cost the pool its connection. No more are sent to a pool while several are overdue.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as RealTime from "../connection/RealTime.ts"
import type { Source } from "./Statement.ts"

const maxOverdue = 8

interface State {
  id: number
  readonly overdue: Set<Fiber.Fiber<unknown>>
}

export class Requests {
  /** The quoted name of the PL/pgSQL function through which these queries run (`PlanFunction.ts`). */
  readonly planFunction: string
  /**
   * Whether key lookups run with each load, and are never put off until a joined table changes. They then cost more
   * than the hits that they win, so a table gets one only if nothing else narrows down its rows.
   */
  readonly looksUpEachLoad: boolean
  readonly #states = new WeakMap<Source, State>()
  #lastId = 0

  constructor(planFunction: string, looksUpEachLoad: boolean) {
    this.looksUpEachLoad = looksUpEachLoad
    this.planFunction = planFunction
  }

  /** The id under which a source's plans are cached. */
  idOf(source: Source): number {
    return this.#stateOf(source).id
  }

  /** Gives a source a new id, so that its statements are planned again. */
  forget(source: Source): void {
    this.#stateOf(source).id = ++this.#lastId
  }

  /** Starts a query outside its caller's context. It gives undefined if the source has too many overdue queries. */
  start<A>(source: Source, query: Effect.Effect<A>): Fiber.Fiber<A> | undefined {
    const isStalled = this.#stateOf(source).overdue.size >= maxOverdue
    return isStalled ? undefined : Effect.runFork(Effect.withTracerEnabled(query, false))
  }

  /** Waits for a query until the `deadline` of the monotonic clock, unless the query is overdue already. */
  join<A>(source: Source, fiber: Fiber.Fiber<A>, deadline: number): Effect.Effect<Option.Option<A>> {
    const { overdue } = this.#stateOf(source)
    if (overdue.has(fiber)) return Effect.succeedNone
    return Effect.map(RealTime.joinWithin(fiber, Math.max(deadline - RealTime.now(), 0)), (answer) => {
      if (Option.isNone(answer) && !overdue.has(fiber)) {
        overdue.add(fiber)
        fiber.addObserver(() => overdue.delete(fiber))
      }
      return answer
    })
  }

  /** Runs a query. It gives undefined without an answer by `deadline`, or without a connection by `connectedBy`. */
  ask<A>(
    source: Source,
    query: Effect.Effect<A>,
    deadline: number,
    connectedBy = Infinity
  ): Effect.Effect<A | undefined> {
    return Effect.suspend(() => {
      const fiber = RealTime.now() < deadline ? this.start(source, query) : undefined
      if (fiber === undefined) return Effect.undefined
      const answerBy = (time: number) => Effect.map(this.join(source, fiber, time), Option.getOrUndefined)
      if (connectedBy >= deadline) return answerBy(deadline)
      return Effect.flatMap(RealTime.joinWithin(fiber, Math.max(connectedBy - RealTime.now(), 0)), (answer) =>
        // While the pool has queued queries, this one is taken to be among them, and is given up at once.
        Option.isSome(answer) ? Effect.succeed(answer.value) : answerBy(source.queued ? 0 : deadline)
      )
    })
  }

  #stateOf(source: Source): State {
    return this.#states.getOrInsertComputed(source, () => ({ id: ++this.#lastId, overdue: new Set() }))
  }
}
