/** Which flight a caller may join, and how it waits, in orders of events that a program can hardly bring about. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, type Scope } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as Frames from "../../../src/cache/context/Frames.ts"
import type { Asker, Flight, Joined, Load } from "../../../src/cache/flight/Flight.ts"
import * as FlightState from "../../../src/cache/flight/FlightState.ts"
import * as SingleFlight from "../../../src/cache/flight/SingleFlight.ts"
import * as StuckPools from "../../../src/cache/flight/StuckPools.ts"
import type { Backend, Doubt, Located } from "../../../src/core/backend/Backend.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { settle } from "../../support/cache.ts"
import { pass } from "../../support/logged.ts"
import { passingOn } from "../../support/wrappers.ts"
import { start, within } from "../table-driven/scenes.ts"

const key = "key"
const untagged: Load = { expected: () => [] }

const scene = Effect.gen(function* () {
  const [db, clock, fiber] = [yield* GhostDB, yield* Clock.Clock, yield* Effect.forkChild(Effect.void)]
  const backend = backendOf(db)
  const flights = SingleFlight.of(backend.context)

  /** A caller who begins with this call. */
  const caller = (own: Partial<Asker> = {}): Asker => ({
    backend,
    shape: "",
    caller: { fiber, clock, loads: [] },
    patience: 60_000,
    began: flights.count,
    hasWaitedUnsure: false,
    hasGivenUp: false,
    ...own
  })

  /** Starts a background load that never ends by itself. Its effect has not begun. */
  const fork = (asker = caller(), own: Partial<SingleFlight.BackgroundOptions> = {}, target: Located = { key }) => {
    const options = { kind: "load", limit: 3_600_000, onLimit: Effect.void, joinableFor: Infinity, ...own } as const
    return Effect.map(
      flights.background(asker, target, options, () => Effect.never),
      ({ flight }) => flight
    )
  }

  const running = (...args: Parameters<typeof fork>) =>
    Effect.tap(fork(...args), (flight) => Effect.sync(() => flights.begin([flight], untagged)))

  /** When a caller has come to the flight that it joins, or `"own"` if it has to do the work itself. */
  const joins = (kind: "lookup" | "load", asker = caller(), target: Located = { key }) =>
    Effect.map(
      flights.lead(asker, kind, [target], () => Effect.succeed([undefined])),
      ({ joined }) => joined[0]?.since ?? "own"
    )

  const wait = (all: ReadonlyArray<Flight>, since: Joined["since"] = "during", until = Infinity) =>
    flights.waiting.join(
      caller(),
      all.map((flight) => ({ flight, since, until })),
      false
    )

  return { caller, flights, fork, joins, running, wait, wrapped: backendOf(passingOn(db)) }
})

const test = (
  title: string,
  body: (made: Effect.Success<typeof scene>) => Effect.Effect<void, unknown, GhostDB | Scope.Scope>
) => it.effect(title, () => Effect.provide(Effect.flatMap(scene, body), GhostDBTest))

const isWanted = ({ state }: Flight) => FlightState.isWanted(state)

describe("a caller", () => {
  test("counts as late, and so costs a check of the value, only if it began after the load's effect", (made) =>
    Effect.gen(function* () {
      const { caller, flights, fork, joins } = made
      const [early, flight] = [caller(), yield* fork()]
      const since = [yield* joins("lookup")]
      flights.begin([flight], untagged)
      since.push(yield* joins("load", early))
      expect(flight.lateCallers).toBeUndefined()
      const late = caller()
      since.push(yield* joins("load", late))
      expect(flight.lateCallers?.has(late)).toBe(true)
      flights.leave(late, flight)
      expect(flight.lateCallers?.size).toBe(0)
      flights.loaded(flight)
      since.push(yield* joins("load"), yield* joins("lookup"))
      expect(since).toEqual(["before", "earlier", "during", "after", "own"])
    }))

  test("counts as late for a lookup too, and loads without waiting for one", ({ caller, flights, joins }) =>
    Effect.gen(function* () {
      flights.look(key, caller())
      expect([yield* joins("lookup"), yield* joins("load")]).toEqual(["during", "own"])
    }))

  test("shares no lookup that a near cache may answer with an older value than it would give that caller", (made) =>
    Effect.gen(function* () {
      const { caller, flights, joins } = made
      const { backend, caller: plain } = caller()
      const inLoad = { ...plain, loads: [untagged] }
      const inGroup = { ...plain, fiber: yield* start(NearCache.together(Effect.never)) }
      const near = { ...backend, isNear: true }
      const shares = (backend: Backend, leader: Asker["caller"], follower: Asker["caller"]) =>
        Effect.suspend(() => {
          const lookup = flights.look(key, caller({ backend, caller: leader }))
          return Effect.map(joins("lookup", caller({ backend, caller: follower })), (since) => {
            flights.end(lookup)
            return since !== "own"
          })
        })
      expect(yield* Effect.all([shares(near, plain, inLoad), shares(near, inGroup, plain)])).toEqual([false, false])
      const others = [shares(near, plain, plain), shares(near, inLoad, inLoad), shares(backend, plain, inLoad)]
      expect(yield* Effect.all(others)).toEqual([true, true, true])
    }))

  test("takes no load for hung whose value is being stored", ({ flights, running }) =>
    Effect.gen(function* () {
      flights.loaded(yield* running())
      yield* pass(60_000)
      expect(flights.giveUpHung(key)).toBe(false)
    }))

  test("asks the cache before it joins a load of five seconds, or any load beside a hung one", (made) =>
    Effect.gen(function* () {
      const { flights, joins, running } = made
      const upon = (millis: number) => Effect.andThen(pass(millis), Effect.all([joins("lookup"), joins("load")]))
      yield* running()
      expect([...(yield* upon(4999)), ...(yield* upon(1))]).toEqual(["during", "during", "own", "during"])
      yield* pass(55_000)
      expect([flights.giveUpHung(key), flights.giveUpHung(key)]).toEqual([true, false])
      yield* running()
      expect(yield* upon(0)).toEqual(["own", "during"])
    }))

  test("joins no load once it has given up, since that load may wait for it", ({ caller, joins, running }) =>
    Effect.gen(function* () {
      yield* running()
      expect(yield* joins("load", caller({ hasGivenUp: true }))).toBe("own")
    }))

  test("waits once at most for a load that may be another tenant's, and never takes its value", (made) =>
    Effect.gen(function* () {
      const { caller, joins, running, wrapped: backend } = made
      const at = (key: string, doubt?: Doubt) => ({ key, origin: { name: "", places: [], doubt } })
      for (const doubt of ["unknown", "bypassed"] as const) yield* running(caller({ backend }), {}, at(doubt, doubt))
      const since = yield* Effect.all({
        first: joins("load", caller({ backend }), at("unknown", "unknown")),
        again: joins("load", caller({ backend, hasWaitedUnsure: true }), at("unknown", "unknown")),
        sure: joins("load", caller({ backend }), at("unknown")),
        bypassed: joins("load", caller({ backend }), at("bypassed", "bypassed"))
      })
      expect(since).toEqual({ first: "unsure", again: "own", sure: "own", bypassed: "own" })
    }))
})

describe("a load still stores its value", () => {
  test("after the expiry of a tag, until another load of its key replaces it", ({ flights, joins, running }) =>
    Effect.gen(function* () {
      const flight = yield* running()
      flights.outdate(() => true)
      expect([yield* joins("lookup"), isWanted(flight)]).toEqual(["own", true])
      expect([yield* joins("load"), isWanted(flight)]).toEqual(["own", false])
    }))

  test("if it is a reload, until it is overdue and a load of the same entry begins", (made) =>
    Effect.gen(function* () {
      const { caller, joins, running } = made
      const reload = yield* running(caller(), { kind: "refresh", joinableFor: 100 })
      const isWantedAfter = (shape: string) => Effect.map(running(caller({ shape })), () => isWanted(reload))
      const beside = yield* running()
      expect(isWanted(reload)).toBe(true)
      made.flights.end(beside)
      yield* pass(100)
      expect(yield* joins("load")).toBe("own")
      expect([yield* isWantedAfter("other"), yield* isWantedAfter("")]).toEqual([true, false])
    }))

  test("if a caller wants it as a reload, or has timed out, although the last caller is interrupted", (made) =>
    Effect.gen(function* () {
      const { caller, flights, running, wait } = made
      const outlasts = (before: (flight: Flight) => Effect.Effect<unknown>) =>
        Effect.gen(function* () {
          const flight = yield* running()
          const last = yield* start(wait([flight], "start"))
          yield* Effect.all([before(flight), Effect.andThen(Fiber.interrupt(last), Fiber.await(last))])
          return isWanted(flight)
        }).pipe(Effect.tap(() => Effect.sync(() => flights.beforeFlush())))
      const joining = (kind: "load" | "refresh") => () => flights.joinOr(caller(), { key }, kind, () => Effect.void)
      const goesOn = yield* Effect.all({
        asLoad: outlasts(joining("load")),
        asReload: outlasts(joining("refresh")),
        timedOut: outlasts((flight) => within(10, wait([flight], "during", 10)))
      })
      expect(goesOn).toEqual({ asLoad: false, asReload: true, timedOut: true })
    }))

  test("but not after its time limit, even while the warning is being logged", ({ caller, running }) =>
    Effect.gen(function* () {
      const flight = yield* running(caller(), { limit: 10, onLimit: Effect.sleep(10) })
      yield* pass(10)
      expect(isWanted(flight)).toBe(false)
    }))
})

describe("what concerns a key reaches each of its flights", () => {
  test("an expiry closes them to new callers", ({ caller, flights, joins, running }) =>
    Effect.gen(function* () {
      for (const shape of ["one", "other"]) yield* running(caller({ shape }))
      flights.outdate(() => true)
      expect(yield* Effect.forEach(["one", "other"], (shape) => joins("load", caller({ shape })))).toEqual([
        "own",
        "own"
      ])
    }))

  test("an expiry finds the loads behind a wrapper", ({ caller, flights, fork, running, wrapped }) =>
    Effect.gen(function* () {
      const load: Load = { expected: () => [] }
      flights.begin([yield* fork(caller({ backend: wrapped }))], load)
      yield* running()
      expect([...flights.wrappedLoads()].map((found) => found === load)).toEqual([true])
    }))

  test("the end of an isolated caller's request closes them to new callers", ({ caller }) =>
    Effect.gen(function* () {
      const flights = new SingleFlight.SingleFlight({
        ...caller().backend.context,
        isolatesCallers: true,
        deadline: 10
      })
      const load = (shape: string) => flights.lead(caller({ shape }), "load", [{ key }], () => Effect.never)
      yield* Effect.forEach(["one", "other"], (shape) => start(load(shape)))
      const awaited = (yield* load("other")).joined.map((one) => ({ ...one, until: Infinity }))
      yield* within(10, flights.waiting.join(caller(), awaited, false))
      expect(yield* flights.joinOr(caller({ shape: "one" }), { key }, "load", () => Effect.succeed("own"))).toBe("own")
    }))

  test("a write detaches them, however many others have ended, and however often", ({ flights }) =>
    Effect.sync(() => {
      const [flight, ended] = [flights.watch({ key }), flights.watch({ key })]
      for (let count = 0; count < 2000; count++) flights.end(flights.watch({ key: `${count}` }))
      flights.end(ended)
      flights.end(ended)
      expect(flights.beforeWrite([key])).toBeUndefined()
      expect(isWanted(flight)).toBe(false)
    }))

  test("a write waits for their puts in whichever order they end, and spares others' loads meanwhile", ({ flights }) =>
    Effect.gen(function* () {
      const storing = [flights.watch({ key }), flights.watch({ key })]
      for (const flight of storing) flights.loaded(flight)
      const write = yield* start(flights.beforeWrite([key], ({ kind }) => kind === "expiry") ?? Effect.never)
      const spared = flights.watch({ key }, "expiry")
      for (const flight of storing) flights.end(flight)
      expect([yield* within(1, Effect.as(Fiber.join(write), "sent")), isWanted(spared)]).toEqual(["sent", true])
    }))

  test("a lookup learns of each tenant whose load has overtaken it", ({ caller, flights }) =>
    Effect.sync(() => {
      const lookup = flights.look(key, caller())
      for (const name of ["a", "b"]) {
        const load = flights.watch({ key, origin: { name, places: [] } })
        flights.loaded(load)
        flights.end(load)
      }
      expect(lookup.overtakenBy).toEqual(new Set(["a", "b"]))
    }))
})

describe("a wait", () => {
  test("for several flights lasts until the last has ended", ({ flights, running, wait }) =>
    Effect.gen(function* () {
      const both = [yield* running(), yield* running()] as const
      const waiter = Effect.as(Fiber.join(yield* start(wait(both))), "over")
      const upon = (flight: Flight) =>
        Effect.andThen(
          Effect.sync(() => flights.end(flight)),
          within(1, waiter)
        )
      expect(yield* Effect.forEach(both, upon)).toEqual(["waits", "over"])
    }))

  test("reports the latest deadline that it has reached", ({ caller, flights, running }) =>
    Effect.gen(function* () {
      const flight = yield* running()
      const awaited = [200, 100].map((until) => ({ flight, since: "during" as const, until }))
      const waiter = yield* start(flights.waiting.join(caller(), awaited, false))
      yield* Effect.all([pass(200), pass(0)])
      expect((yield* Fiber.join(waiter)).reached).toBe(200)
    }))

  test("skips a load that has begun to wait for the caller, and only while it does", ({ flights, running, wait }) =>
    Effect.gen(function* () {
      const [one, other] = [yield* running(), yield* running()]
      const inside = (own: Flight, effect: Effect.Effect<unknown>) =>
        Effect.updateContext<string, never, never, never>(Effect.as(effect, "over"), (context) =>
          Frames.entered(context, [], [own])
        )
      yield* start(inside(one, wait([other], "during", 10)))
      expect(yield* within(1, inside(other, wait([one])))).toBe("over")
      yield* pass(10)
      expect(yield* within(1, inside(other, wait([one])))).toBe("waits")
      flights.end(one)
    }))

  test("for a slow load ends when a value is found, but only once, since that may be another tenant's", (made) =>
    Effect.gen(function* () {
      const { flights, running, wait } = made
      const flight = yield* running()
      const upon = (event: () => void, millis = 0) =>
        Effect.gen(function* () {
          const waiter = yield* start(wait([flight]))
          yield* Effect.all([Effect.sync(event), pass(millis)])
          return yield* Effect.tap(within(0, Effect.as(Fiber.join(waiter), "over")), () =>
            Effect.asVoid(Effect.andThen(Fiber.interrupt(waiter), Fiber.await(waiter)))
          )
        })
      const found = () => flights.found(key)
      // A caller who has timed out keeps the load going.
      yield* within(5000, wait([flight], "during", 5000))
      found()
      flights.beforeWrite([key])
      const ends = [yield* upon(found), yield* upon(found), yield* upon(() => {}, 55_000)]
      expect([...ends, flight.wokenBy]).toEqual(["over", "waits", "over", "value"])
      // The load hangs by now, and a caller who has joined it just before must not wait for ever.
      expect(yield* upon(() => {})).toBe("over")
    }))

  test("for the caller's own background load has no end by age", ({ running, wait }) =>
    Effect.gen(function* () {
      expect(yield* within(120_000, wait([yield* running()], "start"))).toBe("waits")
    }))
})

describe("a load that has taken over is closed to new callers", () => {
  const cases: ReadonlyArray<readonly [string, ReadonlyArray<"start" | "before" | "during">, string, string]> = [
    ["not while one of those that it began for waits", ["during", "start"], "during", "abandoned"],
    ["not when a caller leaves who has not started it", ["before"], "during", "takeover"],
    ["once all those that it began for have left", ["start", "before"], "own", "abandoned"]
  ]
  for (const [title, leaving, since, role] of cases) {
    test(title, ({ caller, joins, running, wait }) =>
      Effect.gen(function* () {
        const flight = yield* running(caller(), { role: "takeover" })
        const all = ["start", "before", "during", "during"] as const
        const waiters = yield* Effect.forEach(all, (since) => start(wait([flight], since)))
        for (const one of leaving) yield* Fiber.interrupt(waiters[all.indexOf(one)]!)
        expect([yield* joins("load"), flight.role]).toEqual([since, role])
      })
    )
  }

  test("not when a caller times out, and a first load never is", ({ caller, flights, joins, running, wait }) =>
    Effect.gen(function* () {
      const takeover = yield* running(caller(), { role: "takeover" })
      yield* within(10, wait([takeover], "start", 10))
      yield* Fiber.interrupt(yield* start(wait([takeover])))
      expect(yield* joins("load")).toBe("during")
      flights.end(takeover)
      const first = yield* running()
      yield* start(wait([first]))
      yield* Fiber.interrupt(yield* start(wait([first], "start")))
      expect(yield* joins("load")).toBe("during")
    }))
})

describe("a stuck pool", () => {
  const report = Effect.andThen(Effect.sync(StuckPools.report), settle)

  test("ends the waits for others' loads, and no later wait", ({ joins, running, wait }) =>
    Effect.gen(function* () {
      const waiter = yield* start(wait([yield* running()]))
      yield* report
      expect((yield* Fiber.join(waiter)).hasGivenUp).toBe(true)
      expect(yield* joins("load")).toBe("own")
      const later = yield* running()
      expect(yield* joins("lookup")).toBe("own")
      expect(yield* within(10, wait([later], "during", 10))).toMatchObject({ hasGivenUp: false })
    }))

  test("closes a load to new callers that nobody has waited for", ({ joins, running }) =>
    Effect.gen(function* () {
      yield* Effect.all([running(), report])
      expect(yield* joins("load")).toBe("own")
    }))

  test("ends no wait for a lookup, for a put, or for the caller's own load", ({ caller, flights, running, wait }) =>
    Effect.gen(function* () {
      const [lookup, storing, own] = [flights.look(key, caller()), yield* running(), yield* running()]
      flights.loaded(storing)
      const waiters = yield* Effect.forEach([wait([lookup]), wait([storing], "after"), wait([own], "start")], start)
      yield* report
      expect(yield* within(1, Effect.raceAll(waiters.map(Fiber.join)))).toBe("waits")
      flights.end(lookup)
      expect((yield* Fiber.join(waiters[0]!)).hasGivenUp).toBe(false)
    }))

  test("leaves a reload open to callers, who would otherwise start a second", ({ caller, joins, running, wait }) =>
    Effect.gen(function* () {
      const reload = yield* running(caller(), { kind: "refresh" })
      yield* Effect.all([within(10, wait([reload], "during", 10)), report])
      expect(yield* joins("load")).toBe("during")
    }))
})
