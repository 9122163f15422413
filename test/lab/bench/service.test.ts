/** The parts of the service's benchmark that decide what its figures mean. None needs a server. */
import { describe, expect, it } from "vitest"
import { idOf, seededAnswer } from "./service/data.ts"
import { ratioOf, wrongOf } from "./service/figures.ts"
import { type Body, type Exchange, Judge } from "./service/judge.ts"
import { stopwatch } from "./service/ownTime.ts"
import * as Plan from "./service/plan.ts"
import { type Request, rows, seeded, sequence } from "./service/requests.ts"
import * as Schedule from "./service/schedule.ts"
import { Log } from "./service/wire.ts"

describe("the requests", () => {
  it.each([0, 5, 10])("are the same in each run, and exactly %i in a hundred write", (writes) => {
    const requests = sequence()(400, writes, 3)
    expect(requests).toEqual(sequence()(400, writes, 3))
    expect(requests.filter(({ method }) => method !== "GET")).toHaveLength(4 * writes)
  })
})

it.each([2, 4, 8])("the requests are spread evenly over %i processes", (processes) => {
  const requests = sequence()(400, 5, 3)
  for (let at = 0; at < processes; at++)
    expect(requests.filter(({ process }) => process % processes === at)).toHaveLength(400 / processes)
})

describe("the callers", () => {
  /** Runs 16 callers in steps, of which a write takes five times as many as a read. */
  const simulate = async (requests: ReadonlyArray<Request>, order: Schedule.Order) => {
    const answered: Array<number> = []
    /** Each request with the earlier ones that had no response when it was sent. */
    const overtaken: Array<readonly [Request, Request]> = []
    let answeredWhenIdle = Infinity
    let inFlight = 0
    let mostInFlight = 0
    const send = async (at: number) => {
      const request = requests[at]!
      mostInFlight = Math.max(mostInFlight, ++inFlight)
      for (const [before, earlier] of requests.slice(0, at).entries()) {
        if (earlier.club === request.club && !answered.includes(before)) overtaken.push([request, earlier])
      }
      for (let steps = request.change ? 50 : 10; steps > 0; steps--) await Promise.resolve()
      inFlight--
      answered.push(at)
    }
    await Schedule.run(requests, 16, order, send, () => {
      answeredWhenIdle = Math.min(answeredWhenIdle, answered.length)
    })
    expect(answered.toSorted((a, b) => a - b)).toEqual([...requests.keys()])
    expect(mostInFlight).toBe(16)
    return { answeredWhenIdle, overtaken }
  }

  it("leave a write alone in its club, and all have work for nine tenths of a block", async () => {
    const { answeredWhenIdle, overtaken } = await simulate(sequence()(400, 10, 16), Schedule.repeatable)
    expect(overtaken.flat().filter(({ change }) => change)).toEqual([])
    expect(answeredWhenIdle).toBeGreaterThanOrEqual(360)
    expect(answeredWhenIdle).toBeLessThan(400)
  })

  it("read during writes in a race, but keep the order of a row's writes", async () => {
    const { overtaken } = await simulate(sequence()(400, 50, 3), Schedule.racing)
    expect(overtaken.some(([one, earlier]) => !one.change && earlier.change)).toBe(true)
    expect(overtaken.filter(([one, earlier]) => one.change && one.change.row === earlier.change?.row)).toEqual([])
  })
})

describe("an open loop", () => {
  it("has the same uneven arrivals for each contender, at its rate", () => {
    const times = Schedule.arrivals(400, 200, seeded())
    expect(times).toEqual(Schedule.arrivals(400, 200, seeded()))
    expect(times.at(-1)).toBeCloseTo(2000, -2)
    const gaps = times.slice(1).map((time, at) => time - times[at]!)
    // Of exponential gaps, 1 / e are longer than their mean.
    expect(gaps.filter((gap) => gap > 5).length / gaps.length).toBeCloseTo(1 / Math.E, 1)
  })

  it("sends all that the order allows while nothing is answered, and the rest afterwards", async () => {
    const requests = sequence()(400, 5, 16)
    const sent: Array<number> = []
    let sentUnanswered: ReadonlyArray<number> = []
    const answered = new Promise(setImmediate).then(() => {
      sentUnanswered = [...sent]
    })
    const send = (at: number) => {
      sent.push(at)
      return answered
    }
    await Schedule.runOpen(requests, () => undefined, Schedule.repeatable, send)
    const isFree = (at: number) => !requests.slice(0, at).some((other) => Schedule.repeatable(requests[at]!, other))
    expect(sentUnanswered).toEqual([...requests.keys()].filter(isFree))
    expect(sent.toSorted((a, b) => a - b)).toEqual([...requests.keys()])
  })
})

describe("the judge of races", () => {
  // Member 20 has not replied to event 0.
  const request: Request = { club: 0, user: 20, event: 0, process: 0, method: "GET", path: "", token: "" }
  const person = { member_id: idOf("member", 20), name: "seeded" }
  const text = (version: number) => (version === 0 ? "seeded" : `text ${version}`)
  const event = (version: number) => ({ id: idOf("event", 0), title: text(version) })
  const named = (version: number) => ({ ...person, name: text(version) })
  const counts = (version: number) =>
    ["yes", "no", "maybe"].map((answer) => {
      const seeded = Array.from({ length: 25 }, (_, member) => seededAnswer(0, member)).filter((one) => one === answer)
      return { answer, count: seeded.length + (answer === [undefined, "yes", "no"][version] ? 1 : 0) }
    })

  /** A judge that has seen a row written from 10 to 20, and from 30 to 40. */
  const afterWritesTo = (row: string) => {
    const judge = new Judge()
    const writes = ["yes", "no"].map(
      (answer, at): Exchange => ({
        request: { ...request, method: "PUT", change: { row, text: text(at + 1), answer } },
        sentAt: 10 + 20 * at,
        answeredAt: 20 + 20 * at
      })
    )
    for (const write of writes) judge.record(write)
    return { judge, last: writes[1]! }
  }

  it.each<[string, string, (version: number) => Body]>([
    ["an event", rows.event(0), (version) => ({ event: event(version) })],
    ["a list of events", rows.event(0), (version) => ({ events: [event(version)] })],
    ["the next events", rows.event(0), (version) => ({ next: [event(version)] })],
    ["a user", rows.user(20), (version) => ({ user: { id: idOf("user", 20), name: text(version) } })],
    ["a member", rows.user(20), (version) => ({ member: named(version) })],
    ["a roster", rows.user(20), (version) => ({ members: [named(version)] })],
    ["a leader's name", rows.user(20), (version) => ({ leaders: [{ ...named(version), activities: 20 }] })],
    ["a rank", rows.activities(20), (version) => ({ ranks: [{ ...person, activities: 20 + version }] })],
    ["statistics", rows.activities(20), (version) => ({ statistics: [{ activities: 20 }, { activities: version }] })],
    ["replies", rows.reply(0, 20), (version) => ({ replies: version > 0 ? [{ ...person, note: text(version) }] : [] })],
    ["counts", rows.reply(0, 20), (version) => ({ counts: counts(version) })]
  ])("finds %s old only after a newer write has returned", (_, row, bodyOf) => {
    const { judge, last } = afterWritesTo(row)
    const verdict = (sentAt: number, version: number) =>
      judge.verdict({ request, sentAt, answeredAt: sentAt + 2 }, bodyOf(version))
    expect(verdict(5, 0)).toEqual({ isOld: false, hasRaced: false })
    expect(verdict(19, 0)).toEqual({ isOld: false, hasRaced: true })
    expect(verdict(9, 1)).toEqual({ isOld: false, hasRaced: true })
    expect(verdict(21, 0)).toEqual({ isOld: true, hasRaced: false })
    expect(verdict(35, 0)).toEqual({ isOld: true, hasRaced: true })
    expect(verdict(41, 1).isOld).toBe(true)
    expect(verdict(41, 2).isOld).toBe(false)
    expect(judge.verdict(last, bodyOf(1)).isOld).toBe(true)
    expect(judge.verdict(last, bodyOf(2)).isOld).toBe(false)
  })

  it("finds a member among the undecided after a reply", () => {
    const { judge } = afterWritesTo(rows.reply(0, 20))
    const read = { request: { ...request, path: "/undecided" }, sentAt: 21, answeredAt: 22 }
    expect(judge.verdict(read, { members: [person] }).isOld).toBe(true)
    expect(judge.verdict(read, { members: [] }).isOld).toBe(false)
  })
})

describe("the figures", () => {
  it("take a response for wrong if it differs from the expected one, has failed, or is old", () => {
    const requests = sequence()(3, 5, 3)
    expect(wrongOf(requests, ["200 a", "200 b", "500 c"], ["200 a", "200 d", "500 c"])).toEqual(requests.slice(1))
    expect(wrongOf(requests, ["200 fresh", "200 old", "500 c"])).toEqual(requests.slice(1))
  })

  it("have a spread only from what differs within rounds", () => {
    expect(ratioOf([2, 20, 8], [1, 10, 4])).toBe("2.00 ± 0.00")
    // The standard error is 0.1 / √3, and t is 4.3.
    expect(ratioOf([9, 10, 11], [10, 10, 10])).toBe("1.00 ± 0.25")
  })
})

describe("the counts", () => {
  it("find Redis's commands, also around a value that looks like one and outgrows the log", () => {
    const ping = "*1\r\n$4\r\nPING\r\n"
    const value = `é${ping}`.repeat(100_000)
    const log = new Log("redis")
    log.add(ping)
    log.add(`*3\r\n$3\r\nset\r\n$1\r\nk\r\n$${Buffer.byteLength(value)}\r\n${value}\r\n${ping}`)
    expect(log.take()).toEqual({ PING: 2, SET: 1 })
    expect(log.take()).toEqual({})
  })

  it("tell a node's confirmations from its other pings", () => {
    const post = (path: string, body: string) =>
      `POST /${path} HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`
    const log = new Log("node")
    log.add(post("ping", "{}") + post("ping", '{"After":"1"}') + post("writes", '{"After":"1"}'))
    expect(log.take()).toEqual({ ping: 1, confirmation: 1, writes: 1 })
  })

  it("find PostgreSQL's simple and prepared statements", () => {
    const log = new Log("postgres")
    for (const type of ["", "Q", "P", "B", "E", "S"]) log.add(Buffer.from(`${type}\0\0\0\x06QE`))
    expect(log.take()).toEqual({ statement: 2 })
  })
})

it("a service's clock runs only during its turns", () => {
  let time = 0n
  const clock = stopwatch(() => time)
  for (const expected of [5n, 10n]) {
    time += 5n
    clock.stop()
    time += 100n
    expect(clock.now()).toBe(expected)
    clock.start()
  }
})

describe("the plan", () => {
  const plan = (contender: string, ...mix: Array<string>) => Plan.of({ contender: [contender], mix }, ["a", "b"])

  it("has the package's contenders for each checkout, and races last", () => {
    expect(plan("ioredis,near,nodes-8@b", "5,0,16,2", "0/10,1,1")).toMatchObject({
      contenders: ["ioredis", "near@a", "near@b", "near", "nodes-8@b"].map((name) => ({ name })),
      mixes: [{ writes: 10, delay: 1 }, { writes: 0, callers: 1 }, { processes: 2 }]
    })
  })

  it("takes a rate in place of callers", () => {
    expect(plan("near", "5,0,400rps/1,2")).toMatchObject({ mixes: [{ rate: 400, processes: 2 }, { callers: 1 }] })
  })

  it("has slower loads for the same processes, which need no further warm-up", () => {
    const mixes = [2, 8].flatMap((processes) => [0, 20].map((slower) => ({ processes, slower })))
    expect(plan("pgcache", "5,0,16,8/2,0/20")).toMatchObject({ mixes })
  })

  it("refuses what it does not know", () => {
    for (const name of ["far", "near@c", "map@a"]) expect(plan(name)).toContain(`no contender ${name};`)
    for (const mix of ["5,0", "5,2,1", "5,0,0", "5,0,1,3", "5,0,1,2,101", "5,0,0rps", "5rps,0,1"])
      expect(plan("near", mix)).toContain(`no mix ${mix};`)
  })
})
