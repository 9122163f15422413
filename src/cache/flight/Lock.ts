/**
 * A guard against stampedes across processes: one process computes while the others wait for the value that it stores.
 *
 * The lock of a key is an entry of its own, made by `add`: `{ "token": <random>, "until": <milliseconds since 1970> }`.
 * Its deadline is part of the value because the server expires entries late, and every `get` extends their TTL. When
 * the deadline has passed by the `Clock` of a process that wants the lock, the holder counts as dead: that process
 * deletes the entry and adds its own. If several processes do that, the `add` decides.
 *
 * This is not mutual exclusion, for which GhostDB has no command. Two processes compute at the same time when the
 * holder takes longer than its lease, when a delete meant for a dead holder's lock hits that of its successor, when
 * clocks differ by more than the lease, when the lock's node fails over, and when a waiting process gives up after
 * `wait`.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type { Backend, Read } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { KeyError, NoMoreServers } from "../../core/model/GhostDBError.ts"
import { type DurationLike, durationMillis, type ShortText, ttlForServer } from "../../core/model/Ttl.ts"

/**
 * How processes take turns on a key.
 *
 * @category options
 * @since 0.1.0
 */
export interface LockOptions {
  /** The time after which a holder counts as dead: longer than the effect should ever take. Default 10 seconds. */
  readonly lease?: DurationLike | ShortText | undefined
  /**
   * How long other processes wait for the value, including the nodes' response times, before they compute it
   * themselves. Default 5 seconds.
   */
  readonly wait?: DurationLike | ShortText | undefined
  /** When waiting processes look again. Default: every 50 milliseconds, give or take a fifth. */
  readonly poll?: Schedule.Schedule<unknown> | undefined
}

/** {@link LockOptions} with the defaults, times in milliseconds. */
export interface LockSettings {
  readonly lease: number
  readonly wait: number
  readonly poll: Schedule.Schedule<unknown>
}

const defaultPoll = Schedule.spaced("50 millis").pipe(Schedule.jittered)

/** Throws on an invalid option. */
export const resolve = ({
  lease = "10 seconds",
  poll = defaultPoll,
  wait = "5 seconds"
}: LockOptions): LockSettings => ({
  lease: durationMillis("lock.lease", lease),
  wait: durationMillis("lock.wait", wait),
  poll
})

const Holder = Schema.Struct({ token: Schema.String, until: Schema.Number })
const decode = Schema.decodeUnknownOption(Holder)

interface Lock {
  /** Whether this process holds the lock now, or there is no lock to wait for. */
  readonly take: Effect.Effect<boolean, NoMoreServers | KeyError>
  /**
   * Runs the work that takes the lock, and then releases the lock in the background, if this process still holds it. If
   * the release fails, the lock ends with its lease.
   */
  readonly releasing: <A, E, R>(work: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
}

const make = (backend: Backend, key: string, { lease }: LockSettings): Lock => {
  const lockKey = ReservedKeys.lock(key)
  const token = crypto.randomUUID()
  const readOn = (via: Backend) => Effect.suspend(() => via.get(lockKey, { fresh: true }))
  const removeOn = (via: Backend) => Effect.suspend(() => Batch.only(via.delete([lockKey])))
  const isOwn = (found: Read) =>
    found._tag === "Hit" && Option.exists(decode(found.value), (holder) => holder.token === token)
  let added = false
  // Nobody waits for the release, so it uses the back end without the store's read timeout.
  const { base = backend } = backend
  const release = Effect.ignore(
    Effect.flatMap(readOn(base), (found) => (isOwn(found) ? Effect.asVoid(removeOn(base)) : Effect.void))
  )
  return {
    take: Effect.gen(function* () {
      const current = yield* readOn(backend)
      const now = yield* Clock.currentTimeMillis
      if (current._tag === "Hit") {
        const holder = decode(current.value)
        // A value that is not a lock belongs to a user: never delete it.
        if (Option.isNone(holder) || holder.value.until > now) return false
        yield* removeOn(backend)
      }
      added = true
      const entry = { key: lockKey, value: { token, until: now + lease }, ttl: ttlForServer(lease) }
      if ((yield* Batch.only(backend.add([entry]))) === "STORED") return true
      // Either another process was first, or the reply was lost and this process holds the lock. If there is no lock
      // entry, the client fails open in an outage: there is nothing to wait for.
      const after = yield* readOn(backend)
      return after._tag === "Miss" || isOwn(after)
    }),
    releasing: (work) => {
      const ended = Latch.makeUnsafe()
      // The releasing fiber starts before the work: a closing client interrupts background loads without waiting for
      // their end.
      const later = Effect.flatMap(ended.await, () => (added ? release : Effect.void))
      return Effect.acquireUseRelease(
        backend.context.forkWrite(later),
        () => work,
        () => ended.open
      )
    }
  }
}

export interface Locked<A, E, R, E2, R2, E3> {
  readonly backend: Backend
  readonly key: string
  readonly options: LockSettings
  /** Reads the answer that another process may have stored. It must read from the server, not from a near cache. */
  readonly lookup: Effect.Effect<Option.Option<A>, E | NoMoreServers, R>
  /** `reachable` is false if the lock's nodes did not answer, so that it should not wait for another write to them. */
  readonly compute: (reachable: boolean) => Effect.Effect<A, E2, R2>
  /** Runs if the lock or the lookup fails in an outage. If it succeeds, the value is computed anyway. */
  readonly onOutage: (error: NoMoreServers) => Effect.Effect<void, E3>
}

const isOutage = (error: { readonly _tag: string }): error is NoMoreServers => error._tag === "NoMoreServers"

/**
 * Computes when it is this process's turn, unless another process has stored an answer. The answer is looked up
 * repeatedly while others hold the lock, and once more after its release. After `wait`, the value is computed anyway.
 */
export const withLock = <A, E extends { readonly _tag: string }, R, E2, R2, E3>({
  compute,
  backend,
  key,
  lookup,
  onOutage,
  options
}: Locked<A, E, R, E2, R2, E3>): Effect.Effect<A, E | E2 | E3 | KeyError, R | R2> =>
  Effect.suspend(() => {
    const lock = make(backend, key, options)
    let answer = Option.none<A>()
    let reachable = false
    const turn = Effect.flatMap(lock.take, (held) => {
      reachable = true
      return Effect.map(lookup, (found) => {
        answer = found
        return held || Option.isSome(found)
      })
    })
    const turns = Effect.repeat(turn, { schedule: options.poll, until: (isDone) => isDone })
    const turnOrTimeout = Effect.map(Effect.timeoutOption(turns, options.wait), () => answer)
    return turnOrTimeout.pipe(
      Effect.catchIf(isOutage, (error) => {
        reachable = false
        return Effect.as(onOutage(error), Option.none<A>())
      }),
      Effect.flatMap(
        (found): Effect.Effect<A, E2, R2> => (Option.isSome(found) ? Effect.succeed(found.value) : compute(reachable))
      ),
      lock.releasing
    )
  })

/** Computes the value if no other process holds the lock or has stored an answer. Otherwise it returns `None`. */
export const tryWithLock = <A, E, R, E2, R2>({
  compute,
  backend,
  key,
  lookup,
  options
}: Pick<Locked<unknown, E, R, never, never, never>, "backend" | "key" | "options" | "lookup"> & {
  readonly compute: Effect.Effect<A, E2, R2>
}): Effect.Effect<Option.Option<A>, E | E2 | NoMoreServers | KeyError, R | R2> =>
  Effect.suspend(() => {
    const lock = make(backend, key, options)
    const isWanted = Effect.flatMap(lock.take, (held) =>
      held ? Effect.map(lookup, Option.isNone) : Effect.succeed(false)
    )
    return isWanted.pipe(
      Effect.flatMap((wanted) => (wanted ? Effect.asSome(compute) : Effect.succeedNone)),
      lock.releasing
    )
  })
