/** What the hook does when a connection has gone on before an answer or a wait ends. The test plays all around it. */
// @ts-nocheck: The fakes have only the members that the hook uses.

import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { vi } from "vitest"
import * as DriverTransactions from "../../../src/cache/context/DriverTransactions.ts"
import { InFlight } from "../../../src/tables/connection/InFlight.ts"
import { inCallback } from "../../../src/tables/driver/CallbackTransaction.ts"
import { HookedConnection } from "../../../src/tables/driver/HookedConnection.ts"
import { Lender } from "../../../src/tables/driver/Lender.ts"
import { Standstill } from "../../../src/tables/driver/Standstill.ts"
import { TransactionWrites } from "../../../src/tables/driver/TransactionWrites.ts"
import { turns } from "../../outbox/stoppedTime.ts"
import { addOutbox } from "../../support/outboxes.ts"

const update = "update users set name = ''"

/** An object that has the `value` of a promise once that has one. */
const outcomeOf = (promise) => {
  const outcome = { hasEnded: false }
  void Promise.resolve(promise).then((value) => Object.assign(outcome, { hasEnded: true, value }))
  return outcome
}

/** A held connection of a full pool, which a layer shares. Each of the `waits` for records ends when it is called. */
const setUp = Effect.gen(function* () {
  const [writer, waits, queues, loans] = [{ driver: {}, address: () => undefined }, [], [], { returned: 0 }]
  const outbox = yield* addOutbox({
    database: writer.driver,
    forWrite: () => ({ wait: Effect.promise(() => new Promise((end) => waits.push(end))) }),
    givingWay: (wait, hasQueue) => queues.push(hasQueue) && wait
  })
  const lender = new Lender({ isFull: () => true, lease: () => new Promise(() => {}) })
  const lease = async () => (loans.error ? Promise.reject(loans.error) : { release: () => loans.returned++ })
  const deadlockDetector = new Standstill(() => false)
  vi.spyOn(deadlockDetector, "onProgress")
  const activity = { transactions: new InFlight(), hasQueue: () => true, deadlockDetector }
  const connection = new HookedConnection(writer, { activity, lease, lender }).hold()
  yield* Effect.addFinalizer(() => Effect.sync(() => connection.onClosed()))
  const earlier = new Set(DriverTransactions.open)
  /** Sends a statement, and gives the function that answers it. */
  const send = (text) => {
    const hook = connection.observe({ text, parameters: undefined })
    return (hasFailed = false) => outcomeOf(hook?.(hasFailed))
  }
  const step = async (action) => {
    await turns()
    const result = action()
    await turns()
    return result
  }
  return {
    ...{ activity, step, connection, loans, outbox, queues, send, waits, writer },
    write: () => step(send(update)),
    apply: (at, reason) => step(() => waits[at](reason)),
    borrow: () => step(() => outcomeOf(lender.lease())),
    open: () => [...DriverTransactions.open].filter((one) => !earlier.has(one))
  }
})

const test = (name, body) => it.live(name, () => Effect.flatMap(setUp, (all) => Effect.promise(() => body(all))))

describe("a transaction", () => {
  test("stays open although the BEGIN of an earlier one fails late", async ({ connection, open, send }) => {
    const [first] = ["begin", "rollback", "begin"].map(send)
    first(true)
    expect([connection.isInTransaction, open().length]).toEqual([true, 1])
  })

  test("whose BEGIN fails keeps neither loads nor the outbox waiting", async ({ step, borrow, open, send, write }) => {
    await write()
    const [begin, loan] = [send("begin"), await borrow()]
    expect(loan.hasEnded).toBe(false)
    await step(() => begin(true))
    expect([loan.hasEnded, open()]).toEqual([true, []])
  })

  test("keeps the outbox waiting until its end is sent, and later loads are outside it", async (all) => {
    const { borrow, open, send, step, write } = all
    await write()
    send("begin")()
    const loan = await borrow()
    expect(loan.hasEnded).toBe(false)
    await step(() => send("commit"))
    expect([loan.hasEnded, open()]).toEqual([true, []])
  })

  test("of the driver's own lets loads keep no rows if it fails, and its end moves the pool", async (all) => {
    const { deadlockDetector } = all.activity
    const opened = []
    const fail = async (_, open) => {
      opened.push(open)
      throw new Error("failed")
    }
    await expect(inCallback(all.writer, deadlockDetector, fail)).rejects.toThrow("failed")
    expect([await Effect.runPromise(opened[0].outcome), deadlockDetector.onProgress.mock.calls.length]).toEqual([
      false,
      1
    ])
  })

  test("is not idle until its last statement is answered", async ({ open, send }) => {
    const states = ["begin", "select 1", "select 2"].map(send).map((answer) => answer() && open()[0].isIdle)
    expect(states).toEqual([false, false, true])
  })

  for (const [name, texts, failing, isCommitted] of [
    ["a commit", ["commit"], undefined, true],
    ["a commit that fails", ["commit"], "commit", false],
    ["a commit after an error", ["select 1 / 0", "commit"], "select 1 / 0", false],
    ["the commit of a later one in the same text", ["commit; begin; select 1; commit"], undefined, true]
  ]) {
    test(`lets loads keep its rows only if they are committed, after ${name}`, async ({ open, send }) => {
      send("begin")()
      const [own] = open()
      send(`${update} returning id`)()
      for (const text of texts) send(text)(text === failing)
      const outcome = outcomeOf(Effect.runPromise(own.outcome))
      await turns()
      expect([outcome.value, own.isCommitted, open()]).toEqual([isCommitted, isCommitted, []])
    })
  }

  test("that is left open is not the next holder's", async ({ activity, connection, open, send }) => {
    send("begin")()
    connection.release(() => {})
    expect([connection.isInTransaction, activity.transactions.size, open()]).toEqual([false, 0, []])
  })

  test("that is left open ends with its connection", async ({ connection, open, send }) => {
    send("begin")()
    connection.onClosed()
    expect(open()).toEqual([])
  })

  test("counts as applied only by the wait of its last commit", async ({ step, apply, outbox, writer }) => {
    const writes = TransactionWrites.fromNow(writer)
    writes.observe(update)
    for (const hasFailed of [false, false]) await step(() => void writes.applied(hasFailed))
    await apply(0)
    expect(writes.isAppliedBy(outbox)).toBe(false)
    await apply(1)
    expect(writes.isAppliedBy(outbox)).toBe(true)
    await step(() => void writes.applied(true))
    await apply(2)
    expect(writes.isAppliedBy(outbox)).toBe(false)
  })
})

describe("a connection", () => {
  test("is lent until its last write has stopped waiting, and no longer", async ({ step, apply, borrow, write }) => {
    await write()
    await write()
    await apply(0)
    const loan = await borrow()
    await step(loan.value.release)
    await apply(1)
    expect((await borrow()).hasEnded).toBe(false)
  })

  test("is lent to one query at a time", async ({ step, borrow, write }) => {
    await write()
    const [first, second] = [await borrow(), await borrow()]
    expect(second.hasEnded).toBe(false)
    await step(first.value.release)
    expect(second.hasEnded).toBe(true)
  })

  test("is back with its writer when the write returns", async ({ step, apply, borrow, write }) => {
    const [written, loan] = [await write(), await borrow()]
    await apply(0)
    expect(written.hasEnded).toBe(false)
    await step(loan.value.release)
    expect(written.hasEnded).toBe(true)
  })

  test("is back with its writer if the loan fails", async ({ connection, loans }) => {
    loans.error = new Error("lost")
    await expect(connection.borrow()).rejects.toThrow("lost")
    expect(connection.isLent).toBe(false)
  })

  test("is not taken from a later loan by the end of an abandoned one", async ({ step, connection, loans }) => {
    const abandoned = await connection.borrow()
    await step(abandoned.abandon)
    await connection.borrow()
    await step(abandoned.release)
    expect([connection.isLent, loans.returned]).toEqual([true, 1])
  })

  test("keeps its queued statements out of a loan that begins among them", async ({ step, connection }) => {
    const [first, later, sent] = [await connection.borrow(), [], []]
    connection.runOrQueue(() => later.push(connection.borrow()))
    connection.runOrQueue(() => sent.push("statement"))
    await step(first.release)
    expect(sent).toEqual([])
    await step((await later[0]).release)
    expect(sent).toEqual(["statement"])
  })

  test("is not lent once it is released, and its write is then in nobody's way", async (all) => {
    const { step, borrow, connection, queues, send, write } = all
    await write()
    const answerLate = send(update)
    expect(queues[0]()).toBe(true)
    connection.release(() => {})
    await step(answerLate)
    expect([(await borrow()).hasEnded, queues[0](), queues[1]()]).toEqual([false, false, false])
  })

  test("shows that its pool moves when it is released", async ({ activity, connection }) => {
    connection.release(() => {})
    expect(activity.deadlockDetector.onProgress).toHaveBeenCalledOnce()
  })

  test("leaves its reads to the driver again once a failed write has returned", async (all) => {
    const { apply, connection, send, step } = all
    const write = send(update)
    await step(() => write(true))
    await apply(0)
    expect(connection.observe({ text: "select 1" })).toBeUndefined()
  })

  test("is not lent for the write of its last holder", async ({ step, borrow, connection, send }) => {
    const answerLate = send(update)
    connection.release(() => connection.hold())
    await step(answerLate)
    expect((await borrow()).hasEnded).toBe(false)
  })

  test("is still lent for its next holder when the last one's write returns", async (all) => {
    const { apply, borrow, connection, write } = all
    await write()
    connection.release(() => connection.hold())
    await write()
    await apply(0)
    expect((await borrow()).hasEnded).toBe(true)
  })

  test("holds no error of its next holder back behind the last one's write", async (all) => {
    const { step, connection, send, write } = all
    await write()
    connection.release(() => connection.hold())
    expect((await step(() => send("select 1 / 0")(true))).hasEnded).toBe(true)
  })

  test("lets no error overtake a write, although an earlier write has returned", async (all) => {
    const { step, apply, send } = all
    const [first, second] = [send(update), send(update)]
    await step(first)
    await apply(0)
    const read = send("select 1 / 0")
    await step(second)
    const error = await step(() => read(true))
    expect(error.hasEnded).toBe(false)
    await apply(1)
    expect(error.hasEnded).toBe(true)
  })

  test("nor if that returns while the later one waits", async ({ step, apply, send, write }) => {
    await write()
    await write()
    await apply(0)
    expect((await step(() => send("select 1 / 0")(true))).hasEnded).toBe(false)
  })

  test("lets no result overtake an error, although an earlier error has been given", async ({ step, apply, send }) => {
    for (const write of [send(update), send(update)]) await step(() => write(true))
    await apply(0)
    const read = await step(send("select 1"))
    expect(read.hasEnded).toBe(false)
    await apply(1)
    expect(read.hasEnded).toBe(true)
  })
})
