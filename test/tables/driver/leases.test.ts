/** What the outbox does with a connection that breaks, or with a query that it has given up. */
// @ts-nocheck: These clients have only the members that a lease uses.
import { EventEmitter } from "node:events"
import { expect, it } from "@effect/vitest"
import { Lender, outsideTransactionOnly } from "../../../src/tables/driver/Lender.ts"
import * as PgLeases from "../../../src/tables/driver/PgLeases.ts"
import * as PostgresJsLeases from "../../../src/tables/driver/PostgresJsLeases.ts"
import { turns } from "../../outbox/stoppedTime.ts"

it.each([false, true])("a client of pg is discarded only if it broke between two queries: %s", (isBroken) => {
  const discarded = []
  const client = Object.assign(new EventEmitter(), { release: (isGone) => isGone && discarded.push("own") })
  const leases = [PgLeases.ofOwn(client, false), PgLeases.ofBorrowed(client, () => discarded.push("borrowed"))]
  if (isBroken) client.emit("error", new Error("lost"))
  for (const lease of leases) lease.release()
  expect([discarded, client.listenerCount("error")]).toEqual([isBroken ? ["own", "borrowed"] : [], 0])
})

it("a borrowed client of pg outlasts a query_timeout, which older versions do not let a query override", async () => {
  const client = Object.assign(new EventEmitter(), { query: () => Promise.reject(new Error("Query read timeout")) })
  let isDiscarded = false
  const lease = PgLeases.ofBorrowed(client, () => {
    isDiscarded = true
  })
  await expect(lease.query("select", [])).rejects.toThrow("timeout")
  lease.release()
  expect(isDiscarded).toBe(false)
})

/** A client of postgres.js whose queries all fail with this error, and the list of its calls. */
const failingWith = (error) => {
  const calls = []
  const unsafe = (text) => {
    calls.push(text)
    return { raw: () => ({ execute: () => Promise.reject(error) }), cancel: async () => calls.push("cancel") }
  }
  return { calls, client: { unsafe, reserve: async () => ({ unsafe, release: () => calls.push("release") }) } }
}

const sharing = { isPaused: () => false, onQuery: () => {}, mayCancel: () => false }

it.each([
  [{ code: "57P01", severity: "FATAL" }, 3, ["begin"]],
  [{ code: "ECONNRESET", syscall: "read" }, 3, ["begin"]],
  [{ code: "CONNECTION_CLOSED" }, 3, ["begin"]],
  [{ code: "COPY_IN_PROGRESS" }, 3, ["begin", "rollback", "release"]],
  [{ code: "57014", severity: "ERROR" }, 1, ["begin", "rollback", "release"]]
])(
  "after %j, postgres.js tries a query %i times, and a transaction makes the calls %j",
  async (error, attempts, rest) => {
    const { calls, client } = failingWith(error)
    const lease = PostgresJsLeases.ofPool(client, sharing)
    for (const text of ["select", "begin", "rollback"]) await expect(lease.query(text, [])).rejects.toBe(error)
    lease.release()
    expect(calls).toEqual([...Array(attempts).fill("select"), ...rest])
  }
)

it.each([false, true])("postgres.js repeats no abandoned query, and cancels it if it may: %s", async (mayCancel) => {
  const { calls, client } = failingWith({ code: "CONNECTION_CLOSED" })
  const lease = PostgresJsLeases.ofPool(client, { ...sharing, mayCancel: () => mayCancel })
  const sent = lease.query("select", [])
  lease.abandon()
  await Promise.allSettled([sent])
  expect(calls).toEqual(mayCancel ? ["select", "cancel"] : ["select"])
})

it("an abandoned query stops waiting for the application's transaction on postgres.js", async () => {
  const { calls, client } = failingWith({})
  let pauses = 3
  const lease = PostgresJsLeases.ofPool(client, { ...sharing, isPaused: () => pauses-- > 0 })
  const sent = lease.query("select", [])
  lease.abandon()
  await Promise.allSettled([sent])
  expect(calls).toEqual([])
})

it("a query waits for the application's transaction on postgres.js, however long that takes", async () => {
  const { calls, client } = failingWith({})
  let pauses = 3
  const isPaused = () => pauses-- > 0 && calls.push("pause")
  await Promise.allSettled([PostgresJsLeases.ofPool(client, { ...sharing, isPaused }).query("select", [])])
  expect(calls).toEqual(["pause", "pause", "pause", "select"])
})

/** A lender whose pool serves its `queue` when the test says so. `offer` offers a writer's connection. */
const lending = () => {
  const [pool, queue, calls] = [{ isFull: true }, [], []]
  const lender = new Lender({
    isFull: () => pool.isFull,
    lease: () => new Promise((resolve, reject) => queue.push({ resolve, reject }))
  })
  const offer = () => lender.offer({ borrow: async () => calls.push("borrow") && "borrowed" })
  return { calls, lender, offer, pool, queue }
}

it("the pool gets a connection back that comes after the outbox has borrowed another", async () => {
  const { calls, lender, offer, queue } = lending()
  const lease = lender.lease()
  offer()
  queue[0].resolve({ release: () => calls.push("release") })
  await turns()
  expect([await lease, calls]).toEqual(["borrowed", ["borrow", "release"]])
})

it("a query that has borrowed a connection at once takes no place in the pool's queue", async () => {
  const { lender, offer, queue } = lending()
  offer()
  expect([await lender.lease(), queue]).toEqual(["borrowed", []])
})

it("no writer loses its connection to a query that the pool has refused", async () => {
  const { calls, lender, offer, queue } = lending()
  const lease = lender.lease()
  queue[0].reject(new Error("timeout"))
  await expect(lease).rejects.toThrow("timeout")
  offer()
  expect(calls).toEqual([])
})

it("nor to a query for which the pool has room by then", () => {
  const { calls, lender, offer, pool } = lending()
  void lender.lease()
  pool.isFull = false
  offer()
  expect(calls).toEqual([])
})

/** A lease that first asks whether its connection is in a transaction, and gets the answer from `checks`. */
const checking = (isShared) => {
  const [calls, checks] = [[], []]
  const query = (text) =>
    text === "delete" ? calls.push(text) : new Promise((resolve, reject) => checks.push({ resolve, reject }))
  const inner = { query, abandon: () => calls.push("close"), release: () => {} }
  return { calls, checks, lease: outsideTransactionOnly(inner, isShared) }
}

it.each(["before", "during"])("a connection that has gone back %s its check gets no query", async (when) => {
  const { calls, checks, lease } = checking(true)
  if (when === "before") lease.release()
  const sent = lease.query("delete", [])
  if (when === "during") lease.release()
  for (const { resolve } of checks) resolve([{}])
  await expect(sent).rejects.toThrow("was not sent")
  expect([calls, checks.length]).toEqual([[], when === "before" ? 0 : 1])
})

it.each([
  ["waits behind the application's statement", true, () => {}, []],
  ["has found a transaction", false, ({ resolve }) => resolve([]), []],
  ["has failed", false, ({ reject }) => reject(new Error("aborted")), []],
  ["has passed", true, ({ resolve }) => resolve([{}]), ["delete", "close"]]
])(
  "a silent connection is closed only if it has nothing of the application's: its check %s",
  async (_, isShared, end, expected) => {
    const { calls, checks, lease } = checking(isShared)
    lease.query("delete", []).catch(() => {})
    end(checks[0])
    await turns()
    lease.abandon()
    expect(calls).toEqual(expected)
  }
)
