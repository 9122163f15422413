/** A layer's memory stays within `maxBytes`, whatever is read and written. */

import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Fiber, Schema } from "effect"
import type { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { History } from "../../../src/pgcache/memory/History.ts"
import * as Snapshot from "../../../src/pgcache/memory/Snapshot.ts"
import { Conditions } from "../../../src/pgcache/memory/TagConditions.ts"
import * as TableTags from "../../../src/tables/declare/TableTags.ts"
import { isInstalled } from "../../support/postgres.ts"
import type { AnySchema } from "../../support/schemas.ts"
import { until } from "../../support/until.ts"
import { lastStats, withSql } from "../bare.ts"
import { gatedNames, inLayer, ofUser } from "../queries.ts"
import { findName, isolated, run, serverLayer, start, users } from "../support.ts"

const heapUsed = () => {
  setFlagsFromString("--expose-gc")
  runInNewContext("gc")()
  return process.memoryUsage().heapUsed
}

const Row = Schema.Struct({ id: Schema.Number, title: Schema.String })
const rows = (count: number, letters: string) => (id: number) =>
  Effect.succeed(Array.from({ length: count }, (_, at) => ({ id: at, title: JSON.parse(`"${letters} ${id} ${at}"`) })))

const Counts = Schema.Record(Schema.String, Schema.Number)
const counts = (size: number) => () =>
  Effect.sync(() => Object.fromEntries(Array.from({ length: size }, (_, at) => [crypto.randomUUID(), at])))

const excerptOf = (id: number, length: number) => `${id} `.repeat(3000).slice(0, length)
const excerpts = (id: number) => Effect.sync(() => ({ id, title: excerptOf(id, 1000) }))

const shapes: Readonly<Record<string, readonly [AnySchema, (id: number) => Effect.Effect<unknown>]>> = {
  "small values": [Schema.Array(Row), rows(1, "a")],
  lists: [Schema.Array(Row), rows(40, "a title")],
  "texts of two bytes a letter": [Schema.Array(Row), rows(2, "ы".repeat(1000))],
  "excerpts of long texts": [Row, excerpts],
  "small records": [Counts, counts(10)],
  "large records": [Counts, counts(50)],
  "lists of words": [
    Schema.Array(Schema.String),
    (id) => Effect.succeed(Array.from({ length: 100 }, (_, at) => `${id}w${at}`))
  ]
}

const sessions = PgCache.table("sessions", { token: "text" })

/** Loads for queries without a schema, which are stored only if they send a statement. */
const bareShapes: Readonly<Record<string, (id: number) => Effect.Effect<unknown, unknown, SqlClient.SqlClient>>> = {
  "excerpts of long texts": (id) => Effect.andThen(findName(id), excerpts(id)),
  records: (id) => Effect.andThen(findName(id), counts(50)()),
  dates: (id) =>
    Effect.as(
      findName(id),
      Array.from({ length: 30 }, (_, at) => ({ at: new Date(id + at) }))
    ),
  // Each of these entries holds a key lookup, since the result does not say which rows it has joined.
  joins: (id) => withSql((sql) => sql`select name from sessions join users on id = owner where token = ${String(id)}`),
  "joins that an excerpt has found": (id) =>
    withSql((sql) => sql`select name from sessions join users on id = owner where token = ${excerptOf(id, 30)}`)
}

const hundredFrom = (first: number) => Array.from({ length: 100 }, (_, at) => first + at)

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a layer's memory", (it) => {
    const maxBytes = 4_000_000
    for (const [shape, [schema, load]] of Object.entries(shapes)) {
      it.effect(`stays near maxBytes with ten times as many ${shape}`, () =>
        inLayer(
          () =>
            Effect.gen(function* () {
              const query = PgCache.query("rows", load, { ...ofUser, schema })
              // Each group of reads shares one confirmation.
              const readFrom = (first: number) =>
                PgCache.together(Effect.forEach(hundredFrom(first), (id) => query(id), { discard: true }))
              yield* readFrom(0)
              const [before, count] = [heapUsed(), (10 * maxBytes * 100) / (yield* PgCache.stats).bytes]
              for (let first = 100; first < count; first += 100) yield* readFrom(first)
              assert.isBelow(heapUsed() - before, 1.3 * maxBytes)
              assert.closeTo((yield* PgCache.stats).bytes, 0.9 * maxBytes, 0.1 * maxBytes)
            }),
          { maxBytes }
        ).pipe(isolated)
      )
    }

    for (const [shape, load] of Object.entries(bareShapes)) {
      it.effect(`stays near maxBytes without a schema, with twice as many ${shape}`, () =>
        Effect.gen(function* () {
          yield* run("create table sessions (token text primary key, owner int)", PgCache.migration([sessions]))
          const inProcess = yield* start(PgCache.layer([users, sessions], { maxBytes }))
          const [query, stats] = [PgCache.query(shape, load, { ttl: "1 hour" }), inProcess(PgCache.stats)]
          // One key comes twice, since a query whose keys never repeat is not stored for long.
          const readFrom = (first: number) =>
            inProcess(Effect.forEach([first, ...hundredFrom(first)], (id) => query(id), { discard: true }))
          yield* readFrom(0)
          const [before, count] = [heapUsed(), (2 * maxBytes * 100) / (yield* stats).bytes]
          for (let first = 100; first < count; first += 100) yield* readFrom(first)
          assert.isBelow(heapUsed() - before, 1.5 * maxBytes)
          assert.closeTo((yield* stats).bytes, 0.9 * maxBytes, 0.1 * maxBytes)
          assert.isEmpty((yield* inProcess(lastStats)).wholeTables)
        }).pipe(isolated)
      )
    }

    it.effect("stores a slow load, although a job writes more rows of another table than it can remember", () =>
      Effect.gen(function* () {
        const [events, maxBytes] = [PgCache.table("events", { id: "integer" }), 100_000]
        yield* run("create table events (id int primary key)", PgCache.migration([events]))
        const inProcess = yield* start(PgCache.layer([users, events], { maxBytes }))
        const [{ gate, nameOf, state }, quick] = [yield* gatedNames, PgCache.query("quick", findName, ofUser)]
        const slow = yield* Effect.forkChild(inProcess(nameOf(1)))
        yield* until(() => state.loads === 1)
        for (let first = 0; first < 500; first += 100) {
          yield* run(`insert into events select generate_series(${first}, ${first + 99})`)
          // This read brings the job's notes while the load runs.
          yield* inProcess(quick(2))
        }
        assert.closeTo((yield* inProcess(PgCache.stats)).bytes, maxBytes / 8, 3000, "the history is full")
        yield* gate.open
        assert.deepStrictEqual([yield* Fiber.join(slow), yield* inProcess(nameOf(1)), state.loads], ["Ada", "Ada", 1])
      }).pipe(isolated)
    )

    it.effect("counts what it remembers of the log, and keeps its entries however much is written", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            const query = PgCache.query("rows", rows(40, "a title"), { ...ofUser, schema: Schema.Array(Row) })
            const { bytes } = yield* Effect.andThen(query(1), PgCache.stats)
            for (let first = 100; first < 2000; first += 100) {
              yield* run(`insert into users (id) select generate_series(${first}, ${first + 99})`)
              yield* query(1)
            }
            const stats = yield* PgCache.stats
            assert.strictEqual(stats.loads, 1)
            assert.isAbove(stats.bytes, bytes)
            assert.isAtMost(stats.bytes, 100_000)
          }),
        { maxBytes: 100_000 }
      ).pipe(isolated)
    )
  })
})

it("a history that has forgotten a change accepts nothing from before it", () => {
  const at = (sequenceNumber: number) => ({
    sequenceNumber,
    snapshot: Snapshot.parse(`${sequenceNumber}:${sequenceNumber}:`)
  })
  const history = new History(2000, new Conditions())
  history.restart(at(1))
  history.add("first", [1], at(2))
  const accepts = (sequenceNumber: number, tag: string) => [
    history.isUnchangedSince(sequenceNumber, [tag]),
    history.isSeenBy(at(sequenceNumber).snapshot, [tag])
  ]
  assert.deepStrictEqual([accepts(1, "first"), accepts(1, "other"), accepts(2, "first")].flat(), [
    false,
    false,
    true,
    true,
    true,
    true
  ])
  for (let sequenceNumber = 3; sequenceNumber < 20; sequenceNumber++)
    history.add(`tag ${sequenceNumber}`, [sequenceNumber - 1], at(sequenceNumber))
  assert.deepStrictEqual([accepts(1, "first"), accepts(19, "first")].flat(), [false, false, true, true])
})

it("a job on one table makes the history forget nothing of another", () => {
  const at = (sequenceNumber: number) => ({
    sequenceNumber,
    snapshot: Snapshot.parse(`${sequenceNumber}:${sequenceNumber}:`)
  })
  const row = (table: string, id: number) => `${TableTags.ofTable(undefined, table)}/id=${id}`
  const history = new History(5000, new Conditions())
  history.restart(at(1))
  history.add(row("items", 1), [1], at(2))
  for (let sequenceNumber = 3; sequenceNumber < 200; sequenceNumber++)
    history.add(row("events", sequenceNumber), [sequenceNumber - 1], at(sequenceNumber))
  const accepted = [row("items", 1), row("items", 2), row("quiet", 1), row("events", 1)].map((tag) => [
    history.isUnchangedSince(1, [tag]),
    history.isSeenBy(at(1).snapshot, [tag])
  ])
  assert.deepStrictEqual(accepted.flat(), [false, false, true, true, true, true, false, false])
  assert.isAtMost(history.bytes, 5000)
})
