/** Makes the calls of a program, and records them. */

import { Effect, Option, Result } from "effect"
import { SqlClient } from "effect/sql"
import type { GhostDB } from "effect-ghostdb"
import type { Database } from "./Database.ts"
import * as Driver from "./driver.ts"
import { type History, type Life, type Load, type Read, textOf, type Version, type Write } from "./History.ts"
import type * as Plan from "./Program.ts"
import { appliesOwnNotes, type Call, isSelected, namedSources, type Source, selectionOf, sourcesOf } from "./Program.ts"
import { isFailure, Loader, type Service, sources, tagOf, type Value } from "./service.ts"
import * as Sql from "./sql.ts"

/** Where a call is made. */
export interface Scene {
  readonly history: History
  readonly database: Database
  readonly moment: () => number
  readonly say: (line: string) => void
  /** Gives each statement its own number. */
  readonly stamp: () => number
  /** The other program has none. */
  readonly process: { readonly life: Life; readonly service: Service } | undefined
  /** In a transaction, the mark of its statements. */
  readonly mark?: string
  readonly isUntracked?: true
  readonly isInLoad?: true
}

type Run<A> = Effect.Effect<A, unknown, GhostDB | SqlClient.SqlClient>

const codeOf = ({ process }: Scene) => process?.service.code ?? sources

const planOf = ({ history, process }: Scene): Plan.ProcessPlan =>
  history.program.processes[process?.life.process ?? 0] ?? {}

/** Whether a single write returns only when its notes are applied. */
const singleWritesWait = ({ hasDriver, lacksSingleWrites }: Plan.ProcessPlan) => hasDriver || !lacksSingleWrites

const transactionsWait = (plan: Plan.ProcessPlan) => appliesOwnNotes(plan) || singleWritesWait(plan)

const driverOf = Effect.map(Effect.serviceOption(Driver.Driver), Option.getOrUndefined)

const send = (text: string): Run<ReadonlyArray<Version>> =>
  Effect.gen(function* () {
    const driver = yield* driverOf
    return yield* driver ? Driver.send<Version>(driver, text) : (yield* SqlClient.SqlClient).unsafe<Version>(text)
  })

const usesCache = (call: Call): boolean =>
  call.do === "transaction" ? call.actions.some(usesCache) : call.do === "read" || call.do === "awaitApplied"

/** On a driver, only a transaction that uses the cache tells it of itself, as the guide says. */
const inTransaction = (scene: Scene, call: Plan.Transaction, body: Run<unknown>): Run<unknown> =>
  Effect.gen(function* () {
    const driver = yield* driverOf
    if (driver === undefined) return yield* (yield* SqlClient.SqlClient).withTransaction(body)
    const transaction = Driver.transaction(driver, body)
    return yield* scene.mark === undefined && usesCache(call) && !call.isUntracked
      ? codeOf(scene).Transactions.around(transaction)
      : transaction
  })

const pause = (millis: number | undefined) => (millis === undefined ? Effect.void : Effect.sleep(millis))

const rowsOfFailure = (error: unknown) => (isFailure(error) ? Effect.succeed(error.value) : Effect.fail(error))

/** Reads some keys of a store, and gives the record of each. */
const read = (scene: Scene, { failure, isMisdeclared, ...call }: Plan.Read): Run<ReadonlyArray<Read>> =>
  Effect.gen(function* () {
    const { history, isInLoad = false, isUntracked = false, mark, moment, process, say } = scene
    const { namespace, store: at } = call
    const [plan, store] = [history.program.stores[at], process?.service.stores[at]]
    if (process === undefined || plan === undefined || store === undefined) return []
    const { life, service } = process
    const { GhostDB, Outbox } = service.code
    const name = (keys: ReadonlyArray<number>) => `${namespace ? `${namespace}/` : ""}s${at}:${keys.join()}`
    const query = service.queries[at]?.[isMisdeclared ? "misdeclared" : "correct"]
    const how = { isInTransaction: mark !== undefined, isUntracked, isInLoad, isMisdeclared: isMisdeclared === true }
    const result = plan.query?.reloads && {
      ...(call.isBrief && { isBrief: call.isBrief }),
      ...(failure && { failure })
    }
    const reads = new Map<number, Read>(
      call.keys.map((key) => [key, { life, store: at, key, namespace, ...how, began: moment(), ended: Infinity }])
    )
    history.reads.push(...reads.values())

    const declare = (sources: ReadonlyArray<Source>, keys: ReadonlyArray<number>) => {
      const rowsOf = (source: Source) => keys.map((key) => service.rowsOf(source, key))
      const tags = sources.flatMap((source) => (source.rule === "tags" ? keys.map((key) => tagOf(source, key)) : []))
      return Effect.andThen(
        Outbox.reads(...sources.filter(({ rule }) => !rule).flatMap(rowsOf)),
        tags.length > 0 ? GhostDB.dependsOn(tags) : Effect.void
      )
    }

    /** When a load declares the source at this place, if it does so beside that source's query. */
    const timeOf = (place: number) => {
      if (query === undefined) return plan.declaresEach && "before"
      return place < namedSources(plan).length ? undefined : plan.query?.declaresRest
    }

    const load = (batch: ReadonlyArray<number>) =>
      Effect.gen(function* () {
        say(`  loads ${name(batch)}${result?.failure ? ` (${result.failure})` : ""}`)
        const parts: Array<Read> = []
        const loads = batch.map(
          (key): Load => ({ read: reads.get(key)!, batch, parts, ...result, began: moment(), ended: Infinity })
        )
        const first = history.loads.push(...loads) - loads.length
        const texts = batch.map((): Array<string> => [])
        if (query === undefined && !plan.declaresEach) yield* declare(plan.sources, batch)
        for (const [place, source] of plan.sources.entries()) {
          if (timeOf(place) === "before") yield* declare([source], batch)
          const selections = batch.map((key) => selectionOf(source, key, namespace))
          const rows = yield* send(Sql.query(source.table, selections))
          for (const [at, one] of selections.entries()) texts[at]!.push(textOf(rows.filter(isSelected(one))))
          if (timeOf(place) === "after") yield* Effect.andThen(pause(call.takes), declare([source], batch))
        }
        if (plan.hasPart)
          parts.push(...(yield* read({ ...scene, isInLoad: true }, { ...call, store: at + 1, keys: batch })))
        yield* pause(call.takes)
        return loads.map((load, at): readonly [number, Value] => {
          load.ended = moment()
          const rows = [...texts[at]!, ...(parts[at]?.got ?? [])]
          return [load.read.key, { rows, load: first + at, isBrief: load.isBrief === true }]
        })
      })

    const answer = (key: number, value: Value | undefined) => {
      const got = value?.rows ?? sourcesOf(history.program, at).map(() => "")
      const origin = value && history.loads[value.load]
      Object.assign(reads.get(key)!, { got, origin, ended: moment() })
      const kind = origin?.failure ?? (origin?.isBrief && "a brief value")
      say(`read ${name([key])} -> ${kind ? `${kind} of ` : ""}${got.map((rows) => rows || "none").join(" | ")}`)
    }

    const keys = [...reads.keys()]
    if (query === undefined && (call.isBatch || plan.hasAbsences)) {
      const isFound = ([, { rows }]: readonly [number, Value]) => !plan.hasAbsences || rows.some((text) => text !== "")
      const values = yield* store.getOrElseMany(keys, (missing) =>
        Effect.map(load(missing), (all) => all.filter(isFound))
      )
      for (const key of keys) answer(key, values.get(key))
    } else {
      const loadOne = (key: number) =>
        Effect.flatMap(load([key]), ([loaded]) =>
          result?.failure ? Effect.fail({ failure, value: loaded![1] }) : Effect.succeed(loaded![1])
        )
      const get = (key: number): Run<Value> =>
        query
          ? Effect.catch(Effect.provideService(query(key), Loader, loadOne), rowsOfFailure)
          : store.getOrElse(key, loadOne(key))
      const one = (key: number) => Effect.map(get(key), (value) => answer(key, value))
      yield* Effect.forEach(keys, one, { concurrency: "unbounded" })
    }
    return [...reads.values()]
  })

/** Runs the statements of a write with its mark, or with that of the transaction around it. */
const writing = (
  scene: Scene,
  { isTransaction = false, waits = true },
  body: (mark: string) => Run<unknown>
): Run<unknown> =>
  Effect.suspend(() => {
    const { database, mark, moment, process } = scene
    if (mark !== undefined) return body(mark)
    const write: Write = { process: process?.life.process, waits, isTransaction, began: moment(), ended: Infinity }
    return Effect.map(body(database.markOf(write)), () => {
      write.ended = moment()
      scene.say("has written")
    })
  })

const transaction = (scene: Scene, plan: Plan.Transaction) =>
  writing(scene, { isTransaction: true, waits: transactionsWait(planOf(scene)) }, (mark) =>
    Effect.gen(function* () {
      const { actions, isUntracked, rollsBack, takes, until = 0 } = plan
      const body = Effect.gen(function* () {
        scene.say(scene.mark === undefined ? "begins a transaction" : "sets a savepoint")
        for (const call of actions) yield* run({ ...scene, mark, ...(isUntracked && { isUntracked }) }, call)
        yield* pause(takes)
        if (until > scene.moment()) yield* pause(until - scene.moment())
        if (rollsBack) yield* Effect.fail("it rolls back")
      })
      const result = yield* Effect.result(inTransaction(scene, plan, body))
      if (Result.isSuccess(result)) return
      // A transaction goes on after the rollback of a savepoint.
      if (scene.mark === undefined) yield* Effect.fail(result.failure)
      scene.say("rolls back to the savepoint")
    })
  )

const statement = (scene: Scene, text: string, isAround = false) => {
  const { mark, process, say } = scene
  const plan = planOf(scene)
  say(text)
  if (!isAround || plan.hasDriver || process === undefined || mark !== undefined)
    return writing(scene, { waits: singleWritesWait(plan) }, (mark) => send(`${text} ${mark}`))
  return writing(scene, {}, (mark) =>
    Effect.gen(function* () {
      const connection = yield* (yield* SqlClient.SqlClient).reserve
      yield* connection.executeUnprepared(`${text} ${mark}`, [], undefined)
    }).pipe(Effect.scoped, codeOf(scene).Transactions.around)
  )
}

const awaitApplied = ({ history, mark, moment, process, say }: Scene) =>
  Effect.gen(function* () {
    if (process === undefined || process.service.rules.length === 0) return
    const began = moment()
    const hasSucceeded = Result.isSuccess(yield* Effect.result(process.service.code.Outbox.awaitApplied))
    if (mark === undefined) history.waits.push({ process: process.life.process, began, ended: moment(), hasSucceeded })
    say(`awaitApplied has ${hasSucceeded ? "succeeded" : "failed"}`)
  })

const flush = (scene: Scene) =>
  Effect.gen(function* () {
    const span = { began: scene.moment(), ended: Infinity }
    scene.history.flushes.push(span)
    const result = yield* (yield* codeOf(scene).GhostDB).flush
    if (result === "FLUSHED") span.ended = scene.moment()
    scene.say(`flush -> ${result}`)
  })

/** It fails if the database refuses a statement, or if a transaction rolls back. */
export const run = (scene: Scene, call: Call): Run<unknown> =>
  Effect.suspend(() => {
    switch (call.do) {
      case "read":
        return Effect.gen(function* () {
          const once = read(scene, call)
          for (let left = call.times ?? 1; left > 0; left--) {
            yield* call.namespace === undefined ? once : codeOf(scene).GhostDB.withNamespace(once, call.namespace)
            // The hit of a near cache takes no time.
            if (left > 1) yield* Effect.sleep(1)
          }
        })
      case "transaction":
        return transaction(scene, call)
      case "awaitApplied":
        return awaitApplied(scene)
      case "flush":
        return flush(scene)
      case "drop query function":
        return statement(scene, Sql.dropQueryFunction)
      default:
        return "id" in call
          ? statement(scene, Sql.statement(call, scene.stamp()), call.isAround)
          : statement(scene, Sql.alteration(call))
    }
  })
