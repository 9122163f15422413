/** Loads that compare their rows with the clock, or send a time that they have computed from it. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Clock, DateTime, Effect, Fiber, Latch, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { vi } from "vitest"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { isInstalled } from "../../support/postgres.ts"
import { bare, inWorld, isHit, lastStats, withSql } from "../bare.ts"
import { drivers, libraries, promised, secondPool } from "../libraries.ts"
import { forkConfirmed } from "../queries.ts"
import { isolated, run, serverLayer, start, users } from "../support.ts"

const [second, minute, hour, day] = [1000, 60_000, 3_600_000, 86_400_000]

/**
 * The platform's clock stands at this time until a test moves it. It is no round one. It is in the past, since PGlite
 * would keep a timer for the future that overflows once the real clock is back.
 */
const began = Date.UTC(2021, 4, 6, 10, 7, 11, 123)
const end = began + 20 * second

const setClock = (time: number) => Effect.sync(() => vi.setSystemTime(time))

const inZone = (zone: string) => (test) => () =>
  Effect.acquireUseRelease(
    Effect.sync(() => {
      vi.stubEnv("TZ", zone)
      vi.useFakeTimers({ now: began, toFake: ["Date"] })
    }),
    test,
    () => Effect.sync(() => void vi.useRealTimers().unstubAllEnvs())
  )

const stopped = inZone("UTC")

const iso = (time: number) => new Date(time).toISOString()

/** Selects an expression beside Ada's row. */
const select = (what: string) => `select ${what} from users where id = 1`
const rowsOf = (what: string) => withSql((sql) => sql.unsafe(select(what)))

/** A literal would count as a parameter, so these are computed by the server. */
const int = (n: number) => `(${Math.floor(n / 1e6)}::int8 * 1000000 + ${n % 1e6})`
const at = (time: number) => `to_timestamp(${int(time)} / 1000.0)`

/** Checks that a read hits until a time, loads again then, and hits again soon after. */
const endsAt = Effect.fnUntraced(function* (read, time: number, message?: string) {
  yield* Effect.andThen(setClock(time - 20 * second), read)
  const hits = yield* Effect.forEach([time - 1, time], (now) => Effect.andThen(setClock(now), isHit(read)))
  yield* Effect.andThen(setClock(time + 2 * second), read)
  yield* setClock(time + 20 * second)
  assert.deepStrictEqual([...hits, yield* isHit(read)], [true, false, true], message)
})

const endSecond = Math.floor(end / second)

/** Columns, each with the time that it has. */
const columns: ReadonlyArray<readonly [string, number]> = [
  [`${at(end)} as ends`, end],
  [`(${at(end)} at time zone 'UTC')::text as ends`, end],
  [`${at(end)}::text as ends`, end],
  [`to_char(${at(end)} at time zone 'UTC', 'Dy, DD Mon YYYY HH24:MI:SS "GMT"') as ends`, endSecond * second],
  [
    `to_char(${at(end)} at time zone 'Asia/Tokyo', 'Dy Mon DD YYYY HH24:MI:SS "GMT+0900 (Japan Standard Time)"') as ends`,
    endSecond * second
  ],
  [`${at(end)} as "1", ${at(end + hour)} as later`, end],
  [`${int(end)}::int8 as ends`, end],
  [`${int(end)}::float8 as ends`, end],
  [`${int(end)} / 1000.0 as ends`, end],
  [`${int(end)}::text as ends`, end],
  [`${int(endSecond)}::int4 as ends`, endSecond * second],
  [`${int(endSecond)}::int8 as ends`, endSecond * second],
  [`json_build_object('a', json_build_array(json_build_object('ends', ${at(end)}))) as data`, end],
  [`jsonb_build_object('exp', ${int(endSecond)}) as data`, endSecond * second],
  [`jsonb_build_object('ends', ${int(end)})::text as data`, end],
  [`array[${at(began - day)}, ${at(end)}] as times`, end],
  [`array[${at(end)}]::text as times`, end],
  [`tstzrange(${at(began - day)}, ${at(end)})::text as during`, end],
  [`tstzrange(${at(began - day)}, ${at(end)}) as during`, end],
  [`row(id, ${at(end)})::text as record`, end],
  [`${at(end)} + (generate_series(1, 1500) - 1500) * interval '1 day' as ends`, end]
]

const endsByEachColumn = Effect.fnUntraced(function* (runText) {
  for (const [column, time] of columns) yield* endsAt(bare(() => Effect.as(runText(select(column)), 1))(), time, column)
})

const onDriver = (connect, body) => () =>
  Effect.gen(function* () {
    const raw = yield* connect
    const cache = PgCache.layer([users], { driver: yield* secondPool(raw) })
    yield* Effect.provide(body(PgCache.driver(raw), raw), cache)
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

const isValid = Effect.map(rowsOf(`${int(end)}::float8 as ends`), ([{ ends }]) => ends > Date.now())

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("an entry ends at the first future time in its rows", (it) => {
    const test = (title, body) => it.effect(title, stopped(inWorld(body)))

    test("on Effect SQL", function* () {
      yield* endsByEachColumn((text) => withSql((sql) => sql.unsafe(text)))
      for (const form of ["values", "raw", "unprepared", "withoutTransform"]) {
        const load = withSql((sql) => sql.unsafe(select(at(end)))[form])
        yield* endsAt(bare(() => Effect.as(load, 1))(), end, form)
      }
    })

    for (const [name, { connect, use }] of Object.entries(libraries)) {
      // Prisma has no ranges.
      const runOn = (driver) => (text) =>
        use(driver).run(name.startsWith("Prisma") ? text.replace(/(?<!text) as during/, "::text") : text)
      it.effect(`on ${name}`, stopped(onDriver(connect, (driver) => endsByEachColumn(runOn(driver)))))
    }

    it.effect(
      "in the rows that postgres.js gives to a callback",
      stopped(
        onDriver(drivers.postgresJs, (sql) => {
          const load = promised(() => sql.unsafe(select(at(end))).forEach(() => {}))
          return endsAt(bare(() => Effect.as(load, 1))(), end)
        })
      )
    )

    for (const zone of ["America/Los_Angeles", "Asia/Kathmandu"])
      for (const name of ["Drizzle on pg", "Kysely", "postgres.js", "Drizzle on PGlite"])
        it.effect(
          `as a time without a zone, or a date, on ${name} in ${zone}`,
          inZone(zone)(
            onDriver(
              libraries[name].connect,
              Effect.fnUntraced(function* (driver) {
                const { run } = libraries[name].use(driver)
                const read = (column) => run(select(`${column} as ends`))
                // The program takes it as its driver gives it, and Drizzle takes a text for UTC.
                for (const [column, span] of [
                  ["make_timestamp(2021, 5, 6, 10, 7, 31.123)", 0],
                  ["make_date(2021, 5, 6)", 0],
                  ["make_date(2021, 5, 6)", day]
                ]) {
                  const [{ ends }] = yield* read(column)
                  const text = String(ends).length === 10 ? `${ends} 00:00` : ends
                  const meanings = ends instanceof Date ? [ends] : [new Date(text), new Date(`${text}Z`)]
                  for (const time of meanings)
                    yield* endsAt(bare(() => Effect.as(read(column), 1))(), Number(time) + span, column)
                }
              })
            )
          )
        )

    test("and again after its second, if it counts seconds", function* () {
      const read = bare(() =>
        Effect.map(rowsOf(`${int(endSecond)} as exp`), ([{ exp }]) => exp >= Math.floor(Date.now() / second))
      )()
      const times = [began, endSecond * second + 500, (endSecond + 1) * second]
      assert.deepStrictEqual(yield* Effect.forEach(times, (now) => Effect.andThen(setClock(now), read)), [
        true,
        true,
        false
      ])
    })

    test("although the load changes its rows", function* () {
      yield* endsAt(bare(() => Effect.map(rowsOf(`${at(end)} as ends`), ([row]) => delete row.ends))(), end)
    })

    test("whatever its options", function* () {
      const reads = () => [users.where({ id: 1 })]
      const all = [
        { ttl: "1 hour" },
        { ttl: () => "1 hour" },
        { reads },
        { args: Schema.Tuple([]), schema: Schema.Boolean }
      ]
      for (const [index, options] of all.entries())
        yield* endsAt(PgCache.query(`options ${index}`, () => isValid, options)(), end)
    })

    test("or in its result, if its statements are not seen", function* () {
      const instant = Temporal.Instant.fromEpochMilliseconds(end)
      const local = instant.toZonedDateTimeISO("UTC")
      for (const [index, ends] of [
        new Date(end),
        DateTime.makeUnsafe(end),
        instant,
        local,
        local.toPlainDateTime()
      ].entries()) {
        const options = { reads: () => [users.all], schema: Schema.Struct({ id: Schema.Number }) }
        yield* endsAt(PgCache.query(`unseen ${index}`, () => promised(async () => ({ id: 1, ends })), options)(), end)
      }
    })

    test("and so do the queries around it, whether it has hit, loaded or failed", function* () {
      for (const [index, options] of [undefined, { ttl: "1 hour" }].entries()) {
        const around = (name, inner) => PgCache.query(`${name} ${index}`, () => inner, options)()
        yield* endsAt(around("loaded", around("middle", bare(() => isValid)())), end)
        const inner = bare(() => isValid)()
        yield* Effect.andThen(setClock(began), inner)
        yield* endsAt(around("hit", inner), end)
        yield* endsAt(around("failed", Effect.ignore(bare(() => Effect.andThen(isValid, Effect.fail("no")))())), end)
      }
    })

    test("but a query with a ttl outlasts an inner one whose time is far off", function* () {
      const inner = bare(() => Effect.as(rowsOf(at(began + 30 * minute)), 1))()
      const outer = PgCache.query("far", () => inner, { ttl: "1 hour" })()
      yield* Effect.andThen(outer, setClock(began + 29 * minute))
      assert.isTrue(yield* isHit(outer))
      yield* setClock(began + 30 * minute)
      assert.isFalse(yield* isHit(outer))
    })

    test("so that a load is neither stored nor shared with later callers if that time passes during it", function* () {
      const [loaded, gate] = [yield* Latch.make(), yield* Latch.make()]
      const options = { reads: () => [users.all] }
      const read = PgCache.query("held", () => Effect.tap(isValid, Effect.andThen(loaded.open, gate.await)), options)()
      const first = yield* Effect.forkChild(read)
      yield* Effect.andThen(loaded.await, setClock(end + 1))
      const later = yield* forkConfirmed(read)
      yield* gate.open
      assert.deepStrictEqual([yield* Fiber.join(first), yield* Fiber.join(later), yield* read], [true, false, false])
    })

    test("or between its look at the clock and an inner query", function* () {
      for (const isInnerHit of [false, true]) {
        yield* setClock(began)
        const [looked, gate] = [yield* Latch.make(), yield* Latch.make()]
        const inner = bare(() => rowsOf(`${int(end)}::float8 as ends`))()
        const load = Effect.gen(function* () {
          const now = Date.now()
          yield* Effect.andThen(looked.open, gate.await)
          return (yield* inner)[0].ends > now
        })
        const read = PgCache.query(`early ${isInnerHit}`, () => load, { reads: () => [users.all] })()
        const first = yield* Effect.forkChild(read)
        yield* Effect.all([looked.await, setClock(end + 1), isInnerHit ? inner : Effect.void, gate.open])
        assert.deepStrictEqual([yield* Fiber.join(first), yield* read], [true, false])
      }
    })

    test("by a test clock, and by the platform's while that stands still", function* () {
      const load = Effect.zipWith(
        rowsOf(`${at(20 * second)} as ends`),
        Clock.currentTimeMillis,
        ([{ ends }], now) => ends > now
      )
      const [byEffect, byDate] = [PgCache.query("by Effect", () => load, { ttl: "1 hour" })(), bare(() => isValid)()]
      const both = Effect.all([byEffect, byDate])
      yield* Effect.gen(function* () {
        assert.deepStrictEqual([yield* both, yield* isHit(byEffect), yield* isHit(byDate)], [[true, true], true, true])
        assert.deepStrictEqual(yield* Effect.andThen(TestClock.adjust("20 seconds"), both), [false, true])
        yield* Effect.all([both, isHit(byEffect)])
        assert.isTrue(yield* isHit(byEffect))
        assert.deepStrictEqual(yield* Effect.andThen(setClock(end), both), [false, false])
      }).pipe(Effect.provide(TestClock.layer()))
    })

    it.effect(
      "in each process of layerShared",
      stopped(() =>
        Effect.gen(function* () {
          const options = { args: Schema.Tuple([]), schema: Schema.Boolean }
          const inner = inOwnProcess(() => PgCache.query("valid", () => isValid, options))()
          const outer = PgCache.query("around valid", () => inner, { ttl: "1 hour" })()
          const process = () => start(PgCache.layerShared([users], { release: "1" }))
          const [one, two, three] = [yield* process(), yield* process(), yield* process()]
          for (const each of [one, two, three]) yield* each(bare(() => rowsOf("id"))())
          yield* Effect.andThen(one(inner), GhostDB.awaitIdle)
          assert.isTrue(yield* two(isHit(outer)))
          yield* setClock(end)
          assert.deepStrictEqual([yield* three(inner), yield* two(outer), yield* one(inner)], [false, false, false])
        }).pipe(Effect.provide(GhostDBTest), isolated)
      )
    )

    test("while ids, prices and past times cost no hit, and a fast clock's time costs one", function* () {
      const ordinary = `${int(1234567890)} as id, ${int(9876543210123)} as code, ${int(2100000000)} as price, ${at(began - 1)}, 'ends ' || ${at(end)}`
      const read = bare(() => Effect.as(rowsOf(ordinary), 1))()
      yield* Effect.andThen(read, setClock(began + 59 * second))
      assert.isTrue(yield* isHit(read))
      yield* endsAt(bare(() => Effect.as(rowsOf(at(began + 40)), 1))(), began + 40)
    })

    test("and a write gives it the new time", function* () {
      const read = bare(() => Effect.map(rowsOf("team"), ([{ team }]) => Date.parse(team) > Date.now()))()
      yield* Effect.andThen(run(`update users set team = '${iso(end + hour)}'`), read)
      yield* Effect.andThen(run(`update users set team = '${iso(end)}'`), read)
      assert.isFalse(yield* Effect.andThen(setClock(end), read))
    })
  })

  layer(serverLayer, { excludeTestServices: true })("a parameter that follows the clock", (it) => {
    const test = (title, body) => it.effect(title, inZone("Asia/Kathmandu")(inWorld(body)))

    /** Sends a value, and gives what PostgreSQL has got. */
    const echo = (value) =>
      Effect.map(
        withSql((sql) => sql`select ${value}::text as sent from users where id = 1`),
        ([{ sent }]) => sent
      )

    /** Checks that a query gives what its function does, at each of some times. */
    const follows = Effect.fnUntraced(function* (load, read, times, message) {
      for (const time of times)
        assert.strictEqual(yield* Effect.andThen(setClock(time), read), yield* Effect.suspend(load), message)
    })

    const forms = {
      Date: (time) => new Date(time),
      text: iso,
      "text without a zone": (time) => iso(time).replace("T", " ").slice(0, -1),
      "text in seconds": (time) => `${iso(time).slice(0, 19)}Z`,
      "text of HTTP": (time) => new Date(time).toUTCString(),
      "text of JavaScript": (time) => String(new Date(time)),
      JSON: (time) => JSON.stringify({ since: new Date(time) }),
      milliseconds: (time) => time,
      bigint: BigInt,
      "fractional seconds": (time) => time / second,
      seconds: (time) => Math.floor(time / second),
      "rounded seconds": (time) => Math.round(time / second),
      "seconds as text": (time) => String(Math.floor(time / second)),
      minutes: (time) => new Date(time - (time % minute)),
      date: (time) => iso(time).slice(0, 10),
      "start of the day": (time) => new Date(new Date(time).setHours(0, 0, 0, 0))
    }

    for (const [name, form] of Object.entries(forms))
      test(`leaves no old value as ${name}`, function* () {
        const midnights = [Date.UTC(2021, 4, 6, 18, 15), Date.UTC(2021, 4, 7)]
        const times = [
          began,
          began + 1,
          began + 400,
          began + 900,
          began + 50 * second,
          ...midnights.flatMap((time) => [time - 10 * second, time + 1])
        ]
        for (const shift of [-30 * second, 90 * second, -15 * minute, -day, 30 * day]) {
          const load = () => echo(form(Date.now() + shift))
          yield* follows(load, bare(load)(), times, String(shift))
        }
      })

    test("also in the statement's text, and as the argument of an inner query", function* () {
      const times = [began, began + 1, began + second]
      const inText = () => Effect.map(rowsOf(`'since ${iso(Date.now() - hour)}' as sent`), ([{ sent }]) => sent)
      yield* follows(inText, bare(inText)(), times)
      const inner = bare(echo)
      const passing = () => inner(new Date(Date.now() - 1500))
      yield* follows(passing, bare(passing)(), times)
    })

    test("counts as reading the clock, with a warning once it has moved", function* (logged) {
      const load = () => echo(new Date(Date.now() - 15 * minute))
      const read = bare(load)()
      yield* read
      assert.isEmpty(logged("the clock"))
      yield* Effect.andThen(setClock(began + 7), read)
      assert.deepStrictEqual(
        [(yield* lastStats).notStored, logged("the clock for a parameter").length],
        [{ time: 2 }, 1]
      )
      const inner = PgCache.query("with a ttl", load, { ttl: "10 seconds" })()
      yield* endsAfter(PgCache.query("around a ttl", () => inner, { ttl: "1 hour" })(), 10 * second)
    })

    const endsAfter = Effect.fnUntraced(function* (read, span) {
      const [from, first] = [Date.now(), yield* read]
      assert.strictEqual(yield* Effect.andThen(setClock(from + span - 1), read), first)
      assert.notStrictEqual(yield* Effect.andThen(setClock(from + span), read), first)
    })

    test("is not the query's own argument, which costs no hit", function* () {
      const query = bare(({ since }) => echo(iso(Number(since))))
      for (const since of [new Date(began - 15 * minute), began - 5, new Date(began - 123 - minute)]) {
        yield* Effect.all([setClock(began), query({ since }), setClock(began + 50 * second)])
        assert.isTrue(yield* isHit(query({ since })))
      }
    })

    test("nor a constant or an id, which costs one load at most, and no warning", function* (logged) {
      const ids = Array.from({ length: 120 }, (_, index) => endSecond - 10_000_000 + index)
      for (const value of [new Date(began - 15 * minute), new Date(began - 5), endSecond - 60, ids, "2021-01-01"]) {
        const read = bare(() => echo(value))()
        yield* Effect.all([setClock(began), read, setClock(began + second), read, setClock(began + 40 * second)])
        assert.isTrue(yield* isHit(read), String(value))
      }
      assert.isEmpty(logged("the clock"))
    })

    test("nor a list of ids, which does not hide a time beside it", function* () {
      const ids = Array.from({ length: 120 }, (_, index) => 1_500_000_000 + index)
      const read = bare(() => echo(ids))()
      yield* Effect.andThen(read, setClock(began + 40 * second))
      assert.isTrue(yield* isHit(read))
      const beside = () => echo([...ids, Date.now() - day].map(String))
      yield* follows(beside, bare(beside)(), [began, began + 1])
    })
  })
})
