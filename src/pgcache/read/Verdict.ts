/**
 * Observes a load, and then decides whether its result may be stored. **A function that depends only on its key and on
 * its statements' results gives the same value for as long as those statements' rows are unchanged.** So the services
 * that it has read join its key, the rows of its statements join its tags, and anything else is a refusal.
 *
 * A load that is not stored hands its statements and doubts on to the loads around it, which may have a `ttl` or `reads`
 * that it lacks, or own the transaction that it has run in.
 */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { Rows } from "../../tables/declare/DeclaredTable.ts"
import type { Derived } from "../../tables/derive/Derive.ts"
import * as Callers from "../../tables/observe/Callers.ts"
import * as Observe from "../../tables/observe/Observe.ts"
import { Recording, type Unseen } from "../../tables/observe/Recording.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as TimeCasts from "../../tables/plan/TimeCasts.ts"
import * as Refusal from "../../tables/Refusal.ts"
import { withoutComments } from "../../tables/text/Tokens.ts"
import * as WriteDetection from "../../tables/text/WriteDetection.ts"
import { tagsOf } from "../log/Log.ts"
import type { Call } from "./Call.ts"
import * as Deadlines from "./Deadlines.ts"
import type { Load } from "./Load.ts"
import * as Spies from "./Spy.ts"
import * as StoreReads from "./StoreReads.ts"
import * as Values from "./Values.ts"

/** Prisma joins the calls of one tick into one statement, whoever has made them. */
const ownTick = Effect.callback<void>((resume) => EventLoop.afterInput(() => resume(Effect.void)))

const noFunctions: ReadonlySet<string> = new Set()

const unwrapped =
  "GhostDB PgCache: a query has shown no statement, so only its reads say when it ends; if it asks pg, postgres.js or PGlite, wrap the pool in PgCache.driver, which protects you from a wrong reads, a load from a replica, and a transaction's uncommitted rows"

const handOn = <A, E, R>({ outer, query }: Call<A, E, R>, load: Load, recording: Recording): void => {
  load.isPartial = recording.statements.length > 0 || recording.readsClock
  for (const other of outer) {
    if (other.recording?.isOpen !== true) continue
    for (const sent of recording.statements) other.recording.statements.push(sent)
    for (const table of load.tables) other.tables.add(table)
    other.recording.clockReads += recording.clockReads
    if (!query.hasReads) other.recording.unseen ??= recording.unseen
    if (other.spy !== undefined) other.spy.readsRandom ||= load.spy?.readsRandom === true
  }
}

/** A statement's strings and numbers may be personal data, so a message has only what precedes them. */
const ofUnseen = ({ after, kind }: Unseen, hasShownStatement: boolean): Refusal.Refusal => {
  if (kind === "unseen/promise" && !hasShownStatement) return Refusal.make("unseen/pool")
  const start =
    after &&
    withoutComments(after)
      .split(/['$]|\b\d/, 1)[0]
      ?.replace(/\s+/g, " ")
      .trim()
      .slice(0, 80)
  return Refusal.make(kind, start === undefined ? "before its first statement" : `after its statement "${start} …"`)
}

const ofTime = ({ ignored, time }: Derived): Refusal.Refusal | undefined => {
  if (time !== undefined) return Refusal.make(time === TimeCasts.stored ? "time/stored" : "time", time)
  return ignored === undefined ? undefined : Refusal.make("time/ignored", ignored)
}

/** What speaks against a result unless its query's options say otherwise. */
const doubtOf = <A, E, R>(
  { query, tally }: Call<A, E, R>,
  { spy }: Load,
  recording: Recording
): Refusal.Refusal | undefined => {
  if (recording.readsClock && !query.hasTtl) return Refusal.make("time", "Effect's clock")
  if (recording.unseen !== undefined && !query.hasReads)
    return ofUnseen(recording.unseen, tally.hasShownStatement || recording.statements.length > 0)
  return spy?.readsRandom ? Refusal.make("random") : undefined
}

/** Takes on the rows that the statements have read. */
const adopt = <A, E, R>(
  call: Call<A, E, R>,
  load: Load,
  recording: Recording,
  derived: Derived
): Effect.Effect<void> => {
  const [{ cache, query }, { definitions, probes, readsSettings, refusal }] = [call, derived]
  const time = ofTime(derived)
  cache.auditor?.onDerived(load, derived)
  if (refusal === undefined) call.tally.narrowed.add(derived)
  // Declared rows have no condition, so a tag with one would only repeat theirs.
  const rows = query.hasReads
    ? derived.rows.map((some) => ({ ...some, also: undefined, reads: undefined }))
    : derived.rows
  // Where its own rows of a batch are declared, those of the other callers would only cost hits.
  const isDeclared = (some: Rows) =>
    cache.log &&
    load.tables.has(some.table) &&
    tagsOf(cache.log, some)?.some((tag) => tag.includes("=") && load.tags.has(tag))
  for (const some of query.hasReads && recording.hasBatch ? rows.filter((some) => !isDeclared(some)) : rows)
    load.follow(some)
  for (const probe of probes) load.join(probe)
  for (const tag of definitions) load.tags.add(tag)
  for (const { since, source } of recording.statements) {
    const change = source.refusalOf(derived.names, since, readsSettings)
    if (change !== undefined) load.refuse(change)
  }
  const isExcused = refusal?.reason === "unmigrated" && query.hasReads
  if (refusal !== undefined && !isExcused) load.refuse(refusal)
  load.isTimed ||= time !== undefined
  if (time !== undefined && !query.hasTtl) {
    load.keepPrivate(time)
    handOn(call, load, recording)
  } else if (load.tags.size === 0) load.keepPrivate(Refusal.make("no_statement"))
  if (!load.isPrivate) for (const { source } of recording.statements) cache.sources?.use(source, readsSettings)
  return isExcused
    ? warnOnce(cache.context, `GhostDB PgCache: only reads say when a query ends, because ${refusal.message}`)
    : Effect.void
}

/** Judges what is known as soon as the function has ended, and says whether its rows are worth deriving. */
const judge = <A, E, R>(call: Call<A, E, R>, load: Load, recording: Recording, exit: Exit.Exit<A, E>): boolean => {
  const hasFailed = Exit.isFailure(exit)
  const [{ query }, { refusal, statements }] = [call, recording]
  const changed = load.spy?.end()
  call.refresh()
  if (changed !== undefined) load.refuse(Refusal.make("mutated", StoreReads.wordsOf(query, changed)))
  if (!query.hasArgs && !call.hasSameArguments()) load.refuse(Refusal.make("mutated", "an argument"))
  // Callers may share a failure, which would otherwise reach a database in trouble once for each of them.
  if (hasFailed && refusal?.reason === "failed_statement") load.isUnguarded = true
  else if (refusal !== undefined) load.refuse(refusal)
  if (
    recording.hasUnseenPromise &&
    load.spy &&
    StoreReads.hasForeign(query, recording.beganAt, load.spy.read, call.context)
  )
    load.refuse(Refusal.make("unseen/loader"))
  const isDerived = !hasFailed && load.position !== undefined
  if (!isDerived && statements.some(({ text }) => WriteDetection.mayWrite(text, noFunctions)))
    load.refuse(Refusal.make("writes"))
  const doubt = doubtOf(call, load, recording)
  if (doubt !== undefined) load.keepPrivate(doubt)
  Deadlines.apply(call, load, recording, exit)
  if (recording.isInOuterTransaction || (load.position === undefined && !query.hasReads)) load.keepPrivate(undefined)
  load.isTimed ||= recording.readsClock
  call.tally.hasShownStatement ||= statements.length > 0
  return isDerived && !load.isPrivate
}

/** Runs the effect of a load, while that counts as running. Only if it `mayStore` are its rows derived, inside `meanwhile`. */
export const observed = <A, E, R>(
  call: Call<A, E, R>,
  load: Load,
  mayStore: boolean,
  effect: Effect.Effect<A, E, R>,
  meanwhile: (loaded: A, derivation: Effect.Effect<Derived>) => Effect.Effect<Derived, never, R> = (_, all) => all
): Effect.Effect<A, E, R> => {
  const { cache, outer, query } = call
  if (cache.log === undefined || (!mayStore && outer.length === 0 && cache.auditor === undefined)) return effect
  const recording = new Recording(outer.flatMap((other) => other.recording ?? []))
  const [waits, derive] = [Waits.watch(recording), cache.log.deriver.begin(true)]
  load.recording = recording
  Deadlines.begin(call, load, recording)
  const copied = mayStore ? Effect.flatMap(effect, (loaded) => Values.copyInLoad(call, load, loaded)) : effect
  const run = Observe.inOwnFiber(load, recording, copied, (context) => {
    const spy = new Spies.Spy(context, waits)
    load.spy = spy
    spy.onRead = shortLived((name) => {
      query.services.learn([name], context)
      load.onRead?.()
    })
    spy.watchStores(query)
    if (!Spies.works()) spy.readAll()
    return Observe.instrumented(Spies.works() ? spy.around(context) : context)
  })
  const begun = Callers.hasDrivers() && !query.hasReads ? Effect.andThen(ownTick, run) : run
  return Effect.flatMap(Effect.exit(begun), (exit) => {
    if (!judge(call, load, recording, exit) || !mayStore || Exit.isFailure(exit)) {
      handOn(call, load, recording)
      return exit
    }
    if (recording.statements.length > 0)
      return Effect.flatMap(meanwhile(exit.value, derive(recording.statements)), (derived) =>
        Effect.andThen(adopt(call, load, recording, derived), exit)
      )
    if (load.tags.size === 0) {
      load.keepPrivate(Refusal.make("no_statement"))
      handOn(call, load, recording)
    }
    const isUnwrapped = recording.hasUnseenPromise && !load.hasInner && !call.tally.hasShownStatement
    return isUnwrapped ? Effect.andThen(warnOnce(cache.context, unwrapped, query.name), exit) : exit
  })
}
