/**
 * Checks the entries that a test leaves behind on a client of `GhostDB.audited`, by comparing them with fresh loads.
 * Most tests of a write do not read again, so no hit would show that its invalidation is missing.
 *
 * A `Subject` is a store's call with its load, and a `Candidate` a fresh entry to compare with that load. The writes of
 * a **declared table** are invalidated by the outbox, which follows the database's commits.
 */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as Later from "../../core/runtime/Later.ts"
import * as Owners from "../context/Owners.ts"
import type { Wanted } from "../load/LoadSource.ts"
import * as TableTagPrefix from "../tags/TableTagPrefix.ts"
import * as Alarm from "./Alarm.ts"
import * as Audited from "./Audited.ts"
import type { Candidate } from "./Candidate.ts"
import * as InTests from "./InTests.ts"
import * as Round from "./Round.ts"

/**
 * How many entries from earlier tests a test also checks. They are the latest ones that the program must invalidate by
 * hand, and not only through a declared table. Checking all would make a suite's time quadratic.
 */
const maxFromEarlierTests = 50

/** Time limits in milliseconds of real time, since a test may end with a hanging node and a clock that stands still. */
const limits = { lookup: 2000, loads: 10_000 }

/**
 * Remembers a call's load under its keys, so that the end of a test can run it again. It will run with the call's
 * services, tenant and asynchronous context. The remembered `check` reports the outdated entries after a test, and
 * `confirm` gives the keys that are still right before the next.
 */
export const remember = <A, E, R>(
  client: Audited.Audited,
  test: Audited.Test | undefined,
  subject: Round.Subject<A, E, R>,
  keys: ReadonlyArray<Wanted>
): Effect.Effect<void, never, R> =>
  Effect.map(Effect.context<R>(), (context) => {
    const inContext = AsyncContext.bind((start: () => unknown) => start())
    const asCaller = <B>(effect: Effect.Effect<B, never, R>): Effect.Effect<B> =>
      Effect.acquireUseRelease(
        // `inContext` returns what the function does.
        Effect.sync(() => inContext(() => Effect.runForkWith(context)(Effect.interruptible(effect))) as Fiber.Fiber<B>),
        Fiber.join,
        Later.interrupt
      )
    /** Finds the entries of some keys, and forgets the keys that no later test has to check. */
    const find = (keys: ReadonlyArray<string>) =>
      Effect.map(within(limits.lookup, Round.find(subject, keys)), (all = []) => {
        const byHand = all.filter((entry) => !isInvalidatedByTables(client, subject, entry))
        const kept = new Set(byHand.map(({ key }) => key))
        for (const key of keys) if (!kept.has(key) && client.reads.get(key) === read) client.reads.delete(key)
        return { all, byHand }
      })
    const read: Audited.Read = {
      test,
      check: (keys) => asCaller(Effect.flatMap(find(keys), ({ all }) => outdated(subject, keys, all))),
      confirm: (keys) => asCaller(Effect.flatMap(find(keys), ({ byHand }) => confirmed(subject, byHand)))
    }
    for (const { key } of keys) client.reads.set(key, read)
  })

/**
 * Whether an entry is invalidated only through declared tables, so that no writer can forget to invalidate it. That is
 * not so if it has any other tag, if the program has written a key of its store, or if the store has the audit option
 * `tables: false`, and so need not declare all its tables.
 */
const isInvalidatedByTables = <A, E, R>(
  { written }: Audited.Audited,
  { entries, settings }: Round.Subject<A, E, R>,
  { found }: Candidate
): boolean => {
  // The cached keys that its load has read are listed with the tags, but their own entries are checked separately.
  const tagKeys = found.compared?.entry?.tagKeys.filter((key) => !KeyVersion.is(key)) ?? []
  // These are the tags as the user wrote them, without tenants' names.
  const tags = Owners.userTagsOf(tagKeys.map((key) => ReservedKeys.tagOf(key) ?? key))
  return (
    tags.length > 0 &&
    tags.every((tag) => tag.startsWith(TableTagPrefix.prefix)) &&
    !written.has(entries.name.text) &&
    settings.audit.skipsTables !== true
  )
}

const within = <B, R>(millis: number, effect: Effect.Effect<B, never, R>): Effect.Effect<B | undefined, never, R> =>
  Effect.raceFirst(Later.endInBackground(effect), Effect.as(Clocks.real().sleep(Duration.millis(millis)), undefined))

/** Loads up to three times, and gives a finding for each entry that still differs. */
const outdated = Effect.fnUntraced(function* <A, E, R>(
  subject: Round.Subject<A, E, R>,
  keys: ReadonlyArray<string>,
  entries: ReadonlyArray<Candidate>
) {
  const findings: Array<Error> = []
  if (entries.length === 0) return findings
  const onFailure = (_: string, cause: Cause.Cause<unknown>) =>
    isAboutData(cause) ? Effect.succeed(true) : Effect.as(Alarm.failed(subject, cause), false)
  // A recursive load must not audit these keys again (`visited`), and no caller has got the entries (`isServed`).
  const check = InTests.check(subject, entries, { findings, visited: new Set(keys), onFailure, isServed: false })
  if ((yield* within(limits.loads, Effect.as(check, true))) === undefined) yield* Alarm.failed(subject, undefined)
  return findings
})

/**
 * Whether a load's failure is about the data, as "not found" is, rather than about a closed connection. The load runs
 * after its caller has ended, whose connection may be closed by then. A closed connection shows as a defect, as a
 * driver's plain `Error`, or as an error that has a `cause`.
 */
const isAboutData = (cause: Cause.Cause<unknown>): boolean =>
  Option.exists(Cause.findErrorOption(cause), (error) => {
    if (Predicate.hasProperty(error, "cause") && error.cause !== undefined) return false
    return !(error instanceof Error) || Predicate.hasProperty(error, "_tag")
  })

/** Loads once, and gives the keys whose entries equal the result. It reports nothing. */
const confirmed = Effect.fnUntraced(function* <A, E, R>(
  subject: Round.Subject<A, E, R>,
  entries: ReadonlyArray<Candidate>
) {
  const differing = (yield* within(limits.lookup, InTests.differing(subject, entries))) ?? entries
  return entries.filter((entry) => !differing.includes(entry)).map(({ key }) => key)
})

const byCall = <B>(
  reads: ReadonlyArray<readonly [key: string, Audited.Read]>,
  f: (read: Audited.Read, keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<B>>
): Effect.Effect<ReadonlyArray<B>> => {
  const calls = new Map<Audited.Read, Array<string>>()
  for (const [key, read] of reads) if (calls.get(read)?.push(key) === undefined) calls.set(read, [key])
  return Effect.map(
    Effect.forEach(calls, ([read, keys]) => f(read, keys), { concurrency: 16 }),
    Arr.flatten
  )
}

const isAlone = (test: Audited.Test, client: Audited.Audited) =>
  Audited.using(client).every((other) => other === test || other.isEnding)

/**
 * Forgets the remembered entries that are not confirmed as right before a test starts, so that the test is not blamed
 * for them. The suite may have emptied its tables since the previous test, or closed what that test's loads used.
 */
export const beforeTest = Effect.fnUntraced(function* (
  test: Audited.Test,
  client: Audited.Audited
): Effect.fn.Return<void> {
  if (!isAlone(test, client)) return
  const all = [...client.reads]
  const correct = new Set(yield* byCall(all.slice(-maxFromEarlierTests), ({ confirm }, keys) => confirm(keys)))
  for (const [key, read] of all) if (!correct.has(key) && client.reads.get(key) === read) client.reads.delete(key)
})

/**
 * Checks the entries that a test has read, and adds the outdated ones to its findings. If several tests use a client at
 * the same time, the last to end also checks the entries that belong to no running test.
 */
export const afterTest = Effect.fnUntraced(function* (
  test: Audited.Test,
  client: Audited.Audited
): Effect.fn.Return<void> {
  const isLast = isAlone(test, client)
  const own = [...client.reads].filter(([, read]) => read.test === test || (isLast && !Audited.isRunning(read.test)))
  test.findings.push(...(yield* byCall(own, ({ check }, keys) => check(keys))))
})
