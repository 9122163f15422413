/** Runs loads under audit, and reads what it reports of their declarations. */
import { expect } from "@effect/vitest"
import { Effect, Exit, Layer, Schema, type Scope } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { defectOf } from "../support/exits.ts"
import * as Drivers from "../tables/driver/support.ts"
import { type Declare, kinds, type Row, type Statement, schema, secret, tables } from "./declare/wheres.ts"
import { isStarted, noPolls } from "./support.ts"

/** The timeout of a test that runs the whole table. */
export const patience = 600_000

let stores = 0

export const storeOf = (options: object = {}) =>
  GhostDB.store(`store ${stores++}`, Schema.String, { key: Schema.Number, ttl: "1 hour", ...options })

export const load = <R>(...steps: ReadonlyArray<Effect.Effect<unknown, unknown, R>>) =>
  Effect.suspend(() =>
    storeOf().getOrElse(
      1,
      Effect.as(
        Effect.forEach(steps, (step) => step),
        "value"
      )
    )
  )

/** The report of a test. It leaves no entry behind, so that none of its loads runs again at its end. */
export const reportOf = <E, R>(test: Effect.Effect<unknown, E, R>) =>
  Effect.map(Effect.exit(GhostDB.auditAll(Effect.andThen(test, GhostDB.flush))), (exit) =>
    Exit.isSuccess(exit) ? "" : defectOf(exit) || `it has failed without a report: ${exit}`
  )

/** The table and the columns that the report of a test names. */
export const findingOf = <E, R>(test: Effect.Effect<unknown, E, R>) =>
  Effect.map(reportOf(test), (report) => {
    expect(report).not.toContain(secret)
    const [, columns, table] = /reads the ignored columns? (.*?) of the table (\S+), so/.exec(report) ?? []
    return table === undefined ? report : `${table}: ignored ${columns}`
  })

export type Send<R> = (statements: ReadonlyArray<Statement>) => Effect.Effect<ReadonlyArray<Row>, unknown, R>

/** Runs each kind of query with each declaration. */
export const meetsTable = <R>(send: Send<R>) =>
  Effect.gen(function* () {
    const [found, expected]: [Record<string, string>, Record<string, string>] = [{}, {}]
    for (const [kind, { right, statements, wrong }] of Object.entries(kinds)) {
      const declarations: Record<string, readonly [Declare, string]> = {
        ...(right && { right: [right, ""] }),
        ...wrong
      }
      for (const [mistake, [declare, report]] of Object.entries(declarations)) {
        const read = Effect.flatMap(send(statements), (rows) => Outbox.reads(...declare(rows)))
        found[`${kind}: ${mistake}`] = yield* findingOf(load(read))
        // A wrong `where` is harmless, since the rows of the statements are added.
        expected[`${kind}: ${mistake}`] = report.includes("ignored") ? report.replace(/,.*/, "") : ""
      }
    }
    expect(found).toEqual(expected)
  })

/** Runs a test with a wrapped driver, whose database has the tables and an audited outbox. */
export const withDriver = <D extends Outbox.Driver, R>(
  connect: Effect.Effect<D, never, R>,
  test: (driver: D) => Effect.Effect<void, unknown, GhostDB | Scope.Scope>
) =>
  Drivers.withCache(
    () =>
      Effect.gen(function* () {
        const raw = yield* connect
        for (const text of ["drop schema if exists archive cascade", schema, Outbox.migration(tables)])
          yield* Drivers.promised(() => Drivers.exec(raw, text))
        const driver: Outbox.Driver = yield* Drivers.secondPool(raw)
        yield* Effect.andThen(Layer.build(Outbox.layer(tables, { ...noPolls, driver })), isStarted)
        yield* test(Outbox.driver(raw))
      }),
    GhostDB.audited(TestCluster.layer())
  )
