/**
 * Takes, renews and releases the ownership of queues in the database, for one running `Outbox.layer`. Each table of
 * `Outbox.table` has a queue of change records, which triggers write for changed rows. Whoever invalidates a record's
 * entries deletes the record, so a queue can serve only one cache, its **owner**. `Election.ts` decides which.
 *
 * The database names an owner by a random **id**. Each layer makes one up (`ids.id`), and stores it in its cache, so a
 * cache that several layers use has several ids. A layer learns whether an owner is its own cache by looking for that
 * id there: `ids.exchange` does so, and puts back the ids that the cache has lost, and `ids.owns` has the answers.
 * Caches inside a process all have the id `Election.inProcess`.
 *
 * It queries only along with the layer's checks of the catalog, so that it wakes no sleeping database. No clock decides
 * about correctness: an ownership that lapses can only go to another cache. That raises the **epoch**, a number in the
 * database, and `apply/EpochFence.ts` deletes no record under an old epoch.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as TagIds from "../../../cache/tags/TagIds.ts"
import type { Backend } from "../../../core/backend/Backend.ts"
import * as Fibers from "../../../core/runtime/Fibers.ts"
import * as Later from "../../../core/runtime/Later.ts"
import * as RealTime from "../../../tables/connection/RealTime.ts"
import type { Query, QueryError, Session } from "../../../tables/connection/Session.ts"
import { timeLimits } from "../../../tables/connection/TimeLimits.ts"
import { isTable } from "../../../tables/declare/DeclaredTable.ts"
import { literal } from "../../../tables/declare/Quote.ts"
import { describe, type Rule } from "../../../tables/declare/Rule.ts"
import * as Names from "../../declare/Names.ts"
import { checkInterval, type Health } from "../Health.ts"
import type { Installation } from "../Installation.ts"
import * as SharedQueues from "../SharedQueues.ts"
import * as CacheIds from "./CacheIds.ts"
import * as Election from "./Election.ts"
import * as OwnershipState from "./OwnershipState.ts"

/** The pause before a cache that has not answered is asked again, in milliseconds. */
const retryDelay = 200

export interface Settings {
  readonly rules: ReadonlyArray<Rule>
  /** The back end of the layer's client, which must not fail open. */
  readonly backend: Backend
  readonly query: Session
  readonly health: Health
  readonly pollInterval: number
}

interface Updated {
  /** Which queues this cache owns. It is valid after a failure too. */
  readonly ownerStatus: OwnershipState.OwnerStatus
  readonly exit: Exit.Exit<void, QueryError>
  /** For how many milliseconds the update has waited for the cache. */
  readonly waited: number
}

export interface Negotiator {
  /**
   * Reads and renews the ownerships. The layer is about to delete records of the queues in `toAnnounce`, and notes that
   * in their ownerships, so that an earlier owner which gets a queue back can tell that it has missed changes.
   */
  readonly update: (installation: Installation, toAnnounce: ReadonlyArray<string>) => Effect.Effect<Updated>
  /** Waits until the cache has said whether it is the owner. */
  readonly decided: Effect.Effect<void>
  /**
   * Keeps the random ids by which the cache is known stored in that cache, until it is interrupted. It runs `check` to
   * negotiate again when the layer lacks a queue, and the cache has given a new answer about an owner's id.
   */
  readonly run: (check: Query<void>) => Effect.Effect<never>
}

/** Waits `millis` for some work, which then goes on alone. A hanging server must not block a start or a stop. */
const waitBriefly = <E>(work: Effect.Effect<unknown, E>, millis: number) =>
  Effect.flatMap(Effect.forkDetach(Effect.exit(Effect.interruptible(work))), (fiber) =>
    RealTime.joinWithin(fiber, Math.max(Math.ceil(millis), 0))
  )

/** The remedy for a non-owner, which messages call a guest. A claim is an ownership, and the `heir` its next owner. */
const advice = (schema: string, id: string, queues: ReadonlyArray<string>) =>
  "If both caches are meant to stay, give each a name in the option cache of Outbox.table" +
  (id === Election.inProcess
    ? ""
    : `. To hand the claim to this one, which stops the other cache from caching, run: update ${Names.ownershipTable(schema)} set heir = ${literal(id)} where queue in (${queues.map(literal).join(", ")})`)

export const make = Effect.fnUntraced(function* (settings: Settings): Effect.fn.Return<Negotiator, never, Scope.Scope> {
  const { backend, health, pollInterval, query, rules } = settings
  const tables = rules.filter(isTable)
  const [ids, layer, clock] = [CacheIds.make(backend), TagIds.random(), yield* Clock.Clock]
  // `isDecided` opens once the cache has said for every owner whether the id is its own. `isUndecided` is open while
  // such an answer is missing, and makes `run` ask again sooner.
  const [isDecided, isUndecided] = [yield* Latch.make(false), yield* Latch.make(false)]
  let state = OwnershipState.initial(ids)
  /** Where and when the layer last said that it owns queues. It is undefined after a failure. */
  let reported: { readonly schema: string; readonly at: number } | undefined

  /**
   * Renews the layer's ownership of the queues in `held` for the time `lease`, and reads the ownerships of the
   * request's `queues`. `held` maps each queue to the cache id under which it is owned, and an empty `held` releases
   * them all. A request may also propose `changes`, new ownerships by queue, with the `epoch` that they were chosen
   * under.
   */
  const send = (schema: string, request: { readonly held: object; readonly [more: string]: unknown }) => {
    const text = JSON.stringify({ ...request, layer, lease: `${pollInterval + timeLimits.ownership} milliseconds` })
    reported = undefined
    return query<{ answer: string | null }>(
      `select ${Names.ownershipFunction(schema)}($1::text::jsonb) as answer`,
      text
    ).pipe(
      Effect.map(([row]): OwnershipState.Answer | null => {
        if (Object.keys(request.held).length > 0) reported = { schema, at: Fibers.now(clock) }
        return JSON.parse(row?.answer ?? "null")
      }),
      Effect.uninterruptible
    )
  }

  /**
   * Repeats three steps until nothing is left to change: read the ownerships from the database, ask the cache which of
   * their ids it has, and choose the ownerships to propose next. `askCache` limits the wait for the cache.
   */
  const negotiate = Effect.fnUntraced(function* (
    installation: Installation,
    toAnnounce: ReadonlyArray<string>,
    askCache: (work: Effect.Effect<void>) => Effect.Effect<void>
  ) {
    if (!installation.hasOwnership) return OwnershipState.onNoTable(state)
    // The queues whose records belong to another program are left alone.
    const foreign = SharedQueues.foreign(installation)
    const queues = [...new Set(tables.map(({ name }) => Names.queue(name)))].filter((one) => !foreign.includes(one))
    state = OwnershipState.onTableFound(state, queues)
    let proposal: { held: object; epoch?: string; changes?: object } = { held: OwnershipState.idsByOwnedQueue(state) }
    while (true) {
      const answer = yield* send(installation.schema, { ...proposal, queues })
      if (answer === null) return OwnershipState.onNoTable(state)
      state = OwnershipState.onDatabaseAnswer(state, answer, queues)
      // A layer that owns all its queues knows their owners' ids already, and need not wait for the cache.
      const ownsAll = state.ownerStatus.unowned.length === 0
      if (!ownsAll) yield* askCache(ids.exchange(OwnershipState.listedIds(state)))
      state = OwnershipState.onCacheAnswer(state)

      // `proposed` is the state if the database accepts the election's choices, of which `changes` are new to it.
      const proposed = OwnershipState.withProposal(state, answer, toAnnounce)
      const [held, changes] = [OwnershipState.idsByOwnedQueue(proposed), OwnershipState.changesOf(proposed)]
      // A non-owner's warning tells the user to hand the queues to `ids.id`. So that id is stored too, for the cache's
      // other processes to recognize.
      const advised = proposed.ownerStatus.unowned.length > 0 ? [ids.id] : []
      if (!ownsAll) yield* askCache(ids.store([...new Set([...Object.values(held), ...advised])]))
      if (changes.length === 0 && JSON.stringify(held) === JSON.stringify(proposal.held)) return proposed
      proposal = { held, epoch: answer.epoch, changes: Object.fromEntries(changes) }
    }
  })

  const conclude = (schema: string, agreed: OwnershipState.OwnershipState) => {
    state = agreed
    const unowned = OwnershipState.certainlyUnowned(state)
    // `unowned` lacks the queues for which the cache has not yet said whether the owner's id is its own.
    isUndecided.closeUnsafe()
    const latch = unowned.length < state.ownerStatus.unowned.length ? isUndecided : isDecided
    Later.open(latch)
    if (unowned.length === 0) return Effect.void
    const subjects = describe(...tables.filter(({ name }) => unowned.includes(Names.queue(name))))
    return health.warn(
      `another cache gets the changes to ${subjects}, so this process is a guest, and reads from the database`,
      advice(schema, ids.id, unowned)
    )
  }

  const mutex = Semaphore.makeUnsafe(1)
  const update: Negotiator["update"] = Effect.fnUntraced(function* (installation, toAnnounce) {
    let waited = 0
    // An update waits for the cache only as long as a start may.
    const askCache = Effect.fnUntraced(function* (work: Effect.Effect<void>) {
      const askedAt = RealTime.now()
      yield* waitBriefly(work, timeLimits.startup - waited)
      waited += RealTime.now() - askedAt
    })
    const exit = yield* Effect.exit(
      Effect.flatMap(negotiate(installation, toAnnounce, askCache), (agreed) => conclude(installation.schema, agreed))
    )
    return { ownerStatus: state.ownerStatus, exit, waited }
  }, mutex.withPermits(1))

  // A database that the layer has not used for a while may be asleep, so the ownerships are then left to lapse.
  yield* Effect.addFinalizer(() => {
    if (reported === undefined) return Effect.void
    const isAwake = Fibers.now(clock) - reported.at < timeLimits.check
    const stored = ids.store(OwnershipState.listedIds(state))
    const steps = [stored, isAwake ? send(reported.schema, { held: {} }) : Effect.void]
    return waitBriefly(Effect.all(steps, { concurrency: "unbounded" }), timeLimits.startup)
  })

  const pause = Effect.race(Effect.sleep(checkInterval), Effect.andThen(isUndecided.await, RealTime.sleep(retryDelay)))
  const run: Negotiator["run"] = (check) =>
    Effect.gen(function* () {
      yield* pause
      const listed = OwnershipState.listedIds(state)
      yield* ids.exchange(state.ownerStatus.unowned.length > 0 ? listed : listed.filter(ids.owns))
      if (OwnershipState.shouldRenegotiate(state)) yield* check
    }).pipe(
      Effect.catchCause((cause) => health.failed("the ownership of its tables cannot be checked", cause)),
      Effect.forever
    )

  return {
    update,
    decided: isDecided.await,
    run: tables.length === 0 || ids.id === Election.inProcess ? () => Effect.never : run
  }
})
