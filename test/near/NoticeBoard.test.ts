/** Two processes on the notice board, whose visits the test orders. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Latch, Option } from "effect"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../src/core/backend/Service.ts"
import { type Report, trustTime } from "../../src/near/NodeWrites.ts"
import { NoticeBoard } from "../../src/near/NoticeBoard.ts"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import * as TestClock from "../support/TestClock.ts"
import { makeServer, nearCacheOn, noAnswer, onWrites, type Server } from "./processes.ts"

const processOn = Effect.fnUntraced(function* (server: Server) {
  const network = yield* server.connect({ failOpen: true })
  const reports: Array<Report> = []
  // A channel may be made on a client with a near cache, which must not answer for the board.
  const { db } = yield* nearCacheOn(network.db)
  const board = new NoticeBoard(Service.backendOf(db), yield* Clock.Clock, (report) => reports.push(report))
  const visit = Effect.flatMap(start(board.run()), (fiber) =>
    Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
  )
  yield* visit
  return {
    ...network,
    board,
    reports,
    visit,
    add: (keys: ReadonlyArray<string> | null) => Effect.sync(() => board.add(keys)),
    /** Visits the board, and gives the keys that a near cache must then drop, or `null` for all. */
    news: Effect.map(visit, () => {
      const report = reports.at(-1)
      return report?._tag === "Told" ? report.keys : report?._tag
    })
  }
})

const setUp = Effect.gen(function* () {
  const server = yield* makeServer()
  const [writer, reader] = [yield* processOn(server), yield* processOn(server)]
  return {
    reader,
    writer,
    post: (keys: ReadonlyArray<string> | null) => Effect.andThen(writer.add(keys), writer.visit),
    /** Empties the board, as a process does that has read it before the last notices. */
    overwrite: Effect.orDie(reader.db.put(ReservedKeys.notices, []))
  }
})

describe("a reader", () => {
  it.effect("hears of each write once, and its writer drops nothing for it", () =>
    Effect.gen(function* () {
      const { post, reader, writer } = yield* setUp
      for (const keys of [["a"], null, ["b"]]) {
        yield* post(keys)
        expect(yield* Effect.all([reader.news, writer.news, writer.news, reader.news])).toEqual([keys, [], [], []])
      }
    })
  )

  it.effect("hears of single keys again after more than the board holds", () =>
    Effect.gen(function* () {
      const { post, reader, writer } = yield* setUp
      expect(yield* Effect.andThen(post(["k".repeat(70_000)]), reader.news)).toBe(null)
      expect(yield* Effect.andThen(Effect.all([writer.visit, post(["a"])]), reader.news)).toEqual(["a"])
    })
  )

  it.effect("drops nothing for a notice that has been rewritten, or that nobody removes", () =>
    Effect.gen(function* () {
      const { overwrite, post, reader, writer } = yield* setUp
      yield* Effect.all([post(["a"]), writer.visit, reader.visit, overwrite, reader.visit, writer.visit])
      const readOnly = onWrites(() => Effect.succeed({ status: 200, body: "" }))
      const later = Effect.tap(Effect.andThen(TestClock.adjust(500), reader.visit), () => settle)
      yield* reader.during(readOnly, Effect.replicateEffect(later, 10))
      expect(reader.reports.flatMap((report) => (report._tag === "Told" ? (report.keys ?? []) : []))).toEqual(["a"])
    })
  )

  it.effect("drops everything after a pause in which a notice may have come and gone", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp
      const after = (millis: number) => Effect.andThen(TestClock.adjust(millis), reader.news)
      expect(yield* Effect.forEach([500, trustTime, 500], after)).toEqual([[], null, []])
    })
  )

  it.effect("answers no longer because the board's reply was slow", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp
      const gate = yield* Latch.make()
      yield* reader.during((send) => Effect.tap(send, () => gate.await), start(reader.board.run()))
      yield* Effect.all([TestClock.adjust(500), gate.open, settle])
      const [first, slow] = reader.reports
      expect(slow).toEqual({ ...first, keys: [] })
    })
  )

  it.effect("stops answering when it cannot read the board, although its client fails open", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp
      expect(yield* reader.during(() => noAnswer, reader.news)).toBe("Silent")
    })
  )
})

describe("a write reaches the reader", () => {
  it.effect("although its notice is overwritten before the writer has seen it", () =>
    Effect.gen(function* () {
      const { overwrite, post, reader, writer } = yield* setUp
      yield* Effect.all([post(["a"]), overwrite, writer.visit])
      expect(yield* reader.news).toEqual(["a"])
    })
  )

  it.effect("if it is made while the previous notice is on its way", () =>
    Effect.gen(function* () {
      const { post, reader, writer } = yield* setUp
      const writing = onWrites((send) => Effect.tap(send, () => writer.add(["b"])))
      yield* Effect.all([writer.during(writing, post(["a"])), writer.visit])
      expect(yield* reader.news).toEqual(["a", "b"])
    })
  )

  it.effect("although the last notice of a process that ends is overwritten", () =>
    Effect.gen(function* () {
      const { overwrite, post, reader, writer } = yield* setUp
      yield* Effect.all([post(["a"]), overwrite, writer.board.leave()])
      expect(yield* reader.news).toEqual(["a"])
    })
  )
})

it.effect("a process ends after five visits, and at once if the board has been out of reach", () =>
  Effect.gen(function* () {
    const { overwrite, writer } = yield* setUp
    const overwriting = onWrites((send) => Effect.tap(send, () => overwrite))
    const visits = writer.readsOf(writer.during(overwriting, writer.board.leave()))
    expect(yield* Effect.all([visits, Effect.andThen(writer.add(["a"]), visits)])).toEqual([0, 5])
    expect(yield* Effect.andThen(TestClock.adjust(trustTime), visits)).toBe(0)
  })
)

it.effect("a notice of all keys is not followed by those that it has replaced", () =>
  Effect.gen(function* () {
    const { post, reader, writer } = yield* setUp
    yield* Effect.all([post(["a"]), post(null), writer.visit])
    expect(Option.getOrNull(yield* reader.db.get(ReservedKeys.notices))).toMatchObject([{ keys: null }])
  })
)
