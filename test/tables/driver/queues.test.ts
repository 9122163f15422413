/**
 * What the hook counts of a driver's callers. A count that is too low keeps a caller waiting for a silent cache.
 * One that is too high lets writers return before their invalidation, or pauses the outbox for ever.
 */
import { once } from "node:events"
import { PassThrough } from "node:stream"
import { setImmediate } from "node:timers/promises"
import { expect, it } from "@effect/vitest"
import { InFlight } from "../../../src/tables/connection/InFlight.ts"
import { Order } from "../../../src/tables/driver/Order.ts"
import { Traffic } from "../../../src/tables/driver/PostgresJsTraffic.ts"

/** A promise, and the functions that end it. */
const pending = () => {
  const ends = { resolve: () => {}, reject: () => {} }
  const promise = new Promise<void>((resolve, reject) => {
    ends.resolve = () => resolve()
    ends.reject = () => reject(new Error("failed"))
  })
  return { promise, ...ends }
}

it("a write's caller may hold a connection until all holds from before the write have ended", () => {
  const holds = new InFlight()
  const [first, second] = [holds.begin(), holds.begin()]
  const mayHold = holds.watchEarlier()
  const later = holds.begin()
  const states = [first, first, second, later].map((end) => {
    end()
    return `${holds.size} ${mayHold()}`
  })
  expect(states).toEqual(["2 true", "2 true", "1 false", "0 false"])
})

it("a connection has a queue only while an outcome is held back behind a write", async () => {
  const [order, write] = [new Order(), pending()]
  void order.keep(() => write.promise)?.(false)
  expect([order.keep(undefined)?.(false), order.hasQueue]).toEqual([undefined, false])
  const [error, next] = [order.keep(undefined)?.(true), order.keep(undefined)?.(false)]
  expect(order.hasQueue).toBe(true)
  write.resolve()
  await Promise.all([error, next, setImmediate()])
  expect([order.hasQueue, order.keep(undefined)]).toEqual([false, undefined])
})

/** Begins a use of a connection, and gives the function that ends it. */
type Use = (traffic: Traffic) => () => unknown

const query =
  (member: "count" | "copy" | "countOfOutbox", end: "resolve" | "reject"): Use =>
  (traffic) => {
    const sent = pending()
    traffic[member](sent.promise)
    return sent[end]
  }

const cursor =
  (end: "resolve" | "reject" | "return"): Use =>
  (traffic) => {
    const read = pending()
    const next = () => read.promise.then(() => ({ done: true as const, value: undefined }))
    const rows = traffic.cursor({ [Symbol.asyncIterator]: () => ({ next }) })[Symbol.asyncIterator]()
    void rows.next()
    return async () => {
      if (end !== "return") read[end]()
      else await Promise.all([rows.return?.(), rows.return?.()])
    }
  }

const uses: Record<string, Use> = {
  "a transaction": (traffic) => traffic.checkouts.begin(),
  "a query": query("count", "resolve"),
  "a query that fails": query("count", "reject"),
  "a COPY that fails": query("copy", "reject"),
  "a COPY": (traffic) => {
    const stream = new PassThrough()
    traffic.copy(Promise.resolve(stream))
    return () => once(stream.destroy(), "close")
  },
  "a COPY whose stream has closed before it is seen": (traffic) => {
    const [stream, sent] = [new PassThrough(), pending()]
    traffic.copy(sent.promise.then(() => stream))
    return () => once(stream.destroy(), "close").then(sent.resolve)
  },
  "a cursor that is read to its end": cursor("resolve"),
  "a cursor that fails": cursor("reject"),
  "a cursor that is left": cursor("return"),
  "a query of the outbox": query("countOfOutbox", "resolve"),
  "a query of the outbox that fails": query("countOfOutbox", "reject")
}

for (const [name, use] of Object.entries(uses)) {
  it(`on postgres.js, ${name} takes a connection until it has ended`, async () => {
    const [ofOne, ofTwo] = [new Traffic(1), new Traffic(2)]
    const state = async () => {
      await setImmediate()
      return { hasQueue: ofOne.hasQueue(), hasCopyAtRisk: ofTwo.hasCopyAtRisk }
    }
    for (const traffic of [ofOne, ofTwo]) traffic.copy(pending().promise)
    // The second round shows an end that was counted twice.
    for (let round = 0; round < 2; round++) {
      const ends = [use(ofOne), use(ofTwo)]
      expect(await state()).toEqual({ hasQueue: !name.includes("outbox"), hasCopyAtRisk: true })
      await Promise.all(ends.map((end) => end()))
      expect(await state()).toEqual({ hasQueue: false, hasCopyAtRisk: false })
    }
  })
}
