/**
 * Takes, renews and releases a layer's claims. It uses the database only with the layer's checks, so that it wakes no
 * sleeping one. No clock decides about correctness: a claim that lapses can only go to another cache, which changes the
 * epoch, and `apply/Fence.ts` deletes no note under an old epoch.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as TagIds from "../../../cache/tags/TagIds.js"
import type { Backend } from "../../../core/backend/Backend.js"
import * as Fibers from "../../../core/runtime/Fibers.js"
import * as RealTime from "../../connection/RealTime.js"
import type { Query, Session } from "../../connection/Session.js"
import { timeLimits } from "../../connection/TimeLimits.js"
import * as Names from "../../declare/Names.js"
import { literal } from "../../declare/Quote.js"
import { describe, type Rule } from "../../declare/Rule.js"
import { checkInterval, type Health } from "../Health.js"
import type { Installation } from "../Installation.js"
import * as SharedQueues from "../SharedQueues.js"
import * as CacheIds from "./CacheIds.js"
import * as Election from "./Election.js"
import * as Standing from "./Standing.js"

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

export interface Negotiator {
  readonly standing: () => Standing.Standing
  /** Brings the standing up to date, and records that the layer takes notes of the queues in `taken`. */
  readonly update: (installation: Installation, taken: ReadonlyArray<string>) => Query<void>
  /** For how many milliseconds the last update has waited for the cache. */
  readonly waited: () => number
  /** Waits until the cache has said whether it is the holder. */
  readonly decided: Effect.Effect<void>
  /** Keeps the cache's ids in it until it is interrupted, and runs `check` when the cache tells something new. */
  readonly run: (check: Query<void>) => Effect.Effect<never>
}

/** The result of the function in `ClaimTables.ts`. */
interface Answer {
  readonly epoch: string
  readonly now: number
  readonly queues: Readonly<Record<string, Election.Found>> | null
}

const unclaimed: Election.Found = { claim: undefined, heir: null, running: [] }

const idsIn = (found: Iterable<Election.Found>) => {
  const all = [...found].flatMap(({ claim, heir }) => [...(claim?.holders ?? []).map(({ cache }) => cache), heir])
  return [...new Set(all)].filter((id): id is string => id !== null && id !== Election.inProcess)
}

/** Waits for some work for a moment, and lets it go on. Neither a start nor a stop may hang with a server. */
const briefly = <E>(work: Effect.Effect<unknown, E>, millis: number) =>
  Effect.flatMap(Effect.forkDaemon(Effect.exit(Effect.interruptible(work))), (fiber) =>
    RealTime.joinWithin(fiber, Math.max(Math.ceil(millis), 0))
  )

const advice = (schema: string, id: string, queues: ReadonlyArray<string>) =>
  "If both caches are meant to stay, give each a name in the option cache of Outbox.table" +
  (id === Election.inProcess
    ? ""
    : `. To hand the claim to this one, run: update ${Names.claims(schema)} set heir = ${literal(id)} where queue in (${queues.map(literal).join(", ")})`)

export const make = (settings: Settings): Effect.Effect<Negotiator, never, Scope.Scope> =>
  Effect.gen(function* () {
    const { backend, health, pollInterval, query, rules } = settings
    const tables = rules.filter(({ kinds }) => kinds !== undefined)
    const [ids, layer, clock] = [CacheIds.make(backend), TagIds.random(), yield* Effect.clock]
    const [isDecided, isUndecided] = [yield* Effect.makeLatch(false), yield* Effect.makeLatch(false)]
    let standing = Standing.withoutClaims
    /** The standing when the last update ended. During one, the layer is a guest until its cache has answered. */
    let published = standing
    let found: ReadonlyMap<string, Election.Found> = new Map()
    let agreed: ReadonlyMap<string, Election.Claim> = new Map()
    let began = Infinity
    let waited = 0
    /** What the cache had said of the ids in `found` when the standing was worked out. */
    let answers = ""
    /** Where and when the layer last said that it holds claims. It is undefined after a failure. */
    let reported: { readonly schema: string; readonly at: number } | undefined

    const currentAnswers = () => idsIn(found.values()).map(ids.owns).join()
    const heldIds = ({ held }: Standing.Standing) =>
      ids.id === Election.inProcess ? {} : Object.fromEntries([...held].map(([queue, { cache }]) => [queue, cache]))

    const send = (schema: string, request: { readonly held: object; readonly [more: string]: unknown }) => {
      const text = JSON.stringify({ ...request, layer, lease: `${pollInterval + timeLimits.claim} milliseconds` })
      reported = undefined
      return query<{ answer: string | null }>(
        `select ${Names.claimFunction(schema)}($1::text::jsonb) as answer`,
        text
      ).pipe(
        Effect.map(([row]): Answer | null => {
          if (Object.keys(request.held).length > 0) reported = { schema, at: Fibers.now(clock) }
          return JSON.parse(row?.answer ?? "null")
        }),
        Effect.uninterruptible
      )
    }

    /** Asks the cache, until an update has waited for it as long as a start may. */
    const askCache = Effect.fnUntraced(function* (work: Effect.Effect<void>) {
      const askedAt = RealTime.now()
      yield* briefly(work, timeLimits.startup - waited)
      waited += RealTime.now() - askedAt
    })

    /** Reads the claims and proposes changes, until the database has all that the layer wants. */
    const negotiate = Effect.fnUntraced(function* (
      schema: string,
      queues: ReadonlyArray<string>,
      taken: ReadonlyArray<string>
    ) {
      let proposal: { held: object; epoch?: string; changes?: object } = { held: heldIds(standing) }
      while (true) {
        const answer = yield* send(schema, { ...proposal, queues })
        if (answer === null) return Standing.withoutClaims
        const { epoch, now } = answer
        began = Math.min(began, now)
        found = new Map(queues.map((queue) => [queue, answer.queues?.[queue] ?? unclaimed]))
        const stored = new Map([...found].map(([queue, { claim }]) => [queue, claim]))
        standing = Standing.of(epoch, stored, ids)
        const holdsAll = standing.guests.length === 0
        if (!holdsAll) yield* askCache(ids.exchange(idsIn(found.values())))

        answers = currentAnswers()
        const host = Election.hostIn(found.values(), ids)
        const claims = new Map(
          [...found].map(([queue, one]) => [
            queue,
            Election.next(one, ids, now, { claim: agreed.get(queue), began, host })
          ])
        )
        const wanted = Standing.of(epoch, claims, ids)
        for (const [queue, claim] of claims)
          if (wanted.held.has(queue) && taken.includes(queue)) claims.set(queue, Election.taking(claim))
        const held = heldIds(wanted)
        // The id that the warning names is stored too, so that the cache's other processes know it.
        const named = [...new Set([...Object.values(held), ...(wanted.guests.length > 0 ? [ids.id] : [])])]
        if (!holdsAll) yield* askCache(ids.store(named))
        const changes = [...claims].filter(([queue, claim]) => claim !== stored.get(queue))
        if (changes.length === 0 && JSON.stringify(held) === JSON.stringify(proposal.held)) {
          agreed = claims
          return wanted
        }
        proposal = { held, epoch, changes: Object.fromEntries(changes) }
      }
    })

    const report = (schema: string) => {
      const isKnown = (queue: string) =>
        found.get(queue)?.claim?.holders.every(({ cache }) => ids.owns(cache) !== undefined)
      const guests = standing.guests.filter(isKnown)
      isUndecided.unsafeClose()
      const latch = guests.length < standing.guests.length ? isUndecided : isDecided
      latch.unsafeOpen()
      if (guests.length === 0) return Effect.void
      const subjects = describe(...tables.filter(({ name }) => guests.includes(Names.queue(name))))
      return health.warn(
        `another cache gets the changes to ${subjects}, so this process is a guest, and reads from the database`,
        advice(schema, ids.id, guests)
      )
    }

    const mutex = Effect.unsafeMakeSemaphore(1)
    const update = Effect.fnUntraced(function* (installation: Installation, taken: ReadonlyArray<string>) {
      const foreign = SharedQueues.foreign(installation)
      const queues = [...new Set(tables.map(({ name }) => Names.queue(name)))].filter((one) => !foreign.includes(one))
      waited = 0
      const { hasClaims, schema } = installation
      if (hasClaims && standing.epoch === undefined) standing = Standing.unknown(queues)
      standing = hasClaims ? yield* negotiate(schema, queues, taken) : Standing.withoutClaims
      yield* report(schema)
    })

    // A database that the layer has not used for a while may be asleep, so the claims are then left to lapse.
    yield* Effect.addFinalizer(() => {
      if (reported === undefined) return Effect.void
      const isAwake = Fibers.now(clock) - reported.at < timeLimits.check
      const steps = [ids.store(idsIn(found.values())), isAwake ? send(reported.schema, { held: {} }) : Effect.void]
      return briefly(Effect.all(steps, { concurrency: "unbounded" }), timeLimits.startup)
    })

    const pause = Effect.race(
      Effect.sleep(checkInterval),
      Effect.zipRight(isUndecided.await, RealTime.sleep(retryDelay))
    )
    const run: Negotiator["run"] = (check) =>
      Effect.gen(function* () {
        yield* pause
        const wanted = idsIn(found.values())
        yield* ids.exchange(standing.guests.length > 0 ? wanted : wanted.filter(ids.owns))
        if (standing.guests.length > 0 && currentAnswers() !== answers) yield* check
      }).pipe(
        Effect.catchAllCause((cause) => health.failed("its claims cannot be checked", cause)),
        Effect.forever
      )

    const publish = Effect.sync(() => {
      published = standing
    })
    return {
      standing: () => published,
      update: (installation, taken) => mutex.withPermits(1)(Effect.ensuring(update(installation, taken), publish)),
      waited: () => waited,
      decided: isDecided.await,
      run: tables.length === 0 || ids.id === Election.inProcess ? () => Effect.never : run
    }
  })
