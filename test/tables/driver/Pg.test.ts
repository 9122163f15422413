/** What the hook of pg does when a client is released, or lost, during a wait. The test plays the driver. */
// @ts-nocheck: The fakes have only the members that the hook uses.

import { EventEmitter } from "node:events"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { Usage } from "../../../src/tables/driver/Hooked.ts"
import * as Pg from "../../../src/tables/driver/Pg.ts"
import { turns } from "../../outbox/stoppedTime.ts"
import { addOutbox } from "../../support/outboxes.ts"

class Client extends EventEmitter {
  sent = []
  async query(statement) {
    this.sent.push(statement.text ?? statement)
    return { rows: [{}] }
  }
}

/** A checked-out client of a full pool, which a layer shares. Each of the `waits` for records ends when it is called. */
const setUp = Effect.gen(function* () {
  const [client, waits, releases, queues] = [new Client(), [], [], []]
  const checkOut = async () => {
    let isReleased = false
    client.release = (isBroken = false) => {
      releases.push(isBroken)
      if (isReleased) throw new Error("released twice")
      isReleased = true
    }
    return client
  }
  // The outbox asks by a callback, and so stays in the queue.
  const pool = {
    query: async () => {},
    totalCount: 1,
    idleCount: 0,
    waitingCount: 0,
    connect: (callback) => (callback ? undefined : checkOut())
  }
  const wait = Effect.promise(() => new Promise((end) => waits.push(end)))
  const givingWay = (whole, hasQueue) => queues.push(hasQueue) && whole
  yield* addOutbox({ database: pool, givingWay, forWrite: () => ({ wait }) })
  const { lender, proxy } = Pg.ofPgPool(pool, new Usage())
  yield* Effect.promise(() => proxy.connect())
  const write = () => {
    void client.query("update users set name = ''")
    return turns()
  }
  const apply = (at) => {
    waits[at]()
    return turns()
  }
  const borrow = () => write().then(() => lender.lease())
  return { apply, borrow, client, lender, pool, proxy, queues, releases, write }
})

const test = (name, body) => it.live(name, () => Effect.flatMap(setUp, (all) => Effect.promise(() => body(all))))

test("a lost connection ends no process until the last of its writes has returned", async ({
  apply,
  client,
  write
}) => {
  await Promise.all([write(), write()])
  await apply(0)
  expect(client.listenerCount("error")).toBe(1)
  await apply(1)
  expect(client.listenerCount("error")).toBe(0)
})

test("nor does its second error, which may come after that", async ({ apply, client, write }) => {
  await write()
  client.emit("error", new Error("terminated"))
  await apply(0)
  expect(() => client.emit("error", new Error("ended"))).not.toThrow()
  await write()
  expect(client.listenerCount("error")).toBe(1)
})

test("a second release fails as in pg, and leaves the next holder's writes waiting", async (all) => {
  const { client, proxy, write } = all
  const { release } = client
  release()
  await proxy.connect()
  expect(release).toThrow("released twice")
  await write()
  expect(client.listenerCount("error")).toBe(1)
})

test("a client that is released during a loan goes back once, after the loan", async ({ borrow, client, releases }) => {
  const loan = await borrow()
  client.release()
  client.release()
  expect(releases).toEqual([])
  client.emit("error", new Error("lost"))
  loan.release()
  await turns()
  expect(releases).toEqual([false])
})

test("a client that is lost during a loan frees its slot, and its holder may still release it", async (all) => {
  const { borrow, client, releases } = all
  const loan = await borrow()
  client.emit("error", new Error("lost"))
  loan.release()
  await turns()
  client.release()
  expect(releases).toEqual([true])
})

test("a stream that is destroyed during a loan is not sent, since nobody would close it", async ({
  borrow,
  client
}) => {
  const loan = await borrow()
  const streams = ["select 1", "select 2"].map((text) => client.query({ text, submit: () => {} }))
  streams[0].destroyed = true
  loan.release()
  await turns()
  expect(client.sent.slice(1)).toEqual(["select 2"])
})

test("a connect that both calls back and resolves serves its caller once", async ({ client, pool, proxy }) => {
  let calls = 0
  pool.connect = async (callback) => {
    callback(undefined, client, client.release)
    return client
  }
  proxy.connect(() => calls++)
  await turns()
  expect(calls).toBe(1)
})

test("a write through the pool gives way only to the application, and only while a client is held", async (all) => {
  const { client, lender, pool, proxy, queues } = all
  const callbacks = []
  Object.assign(pool, { connect: (callback) => void callbacks.push(callback), waitingCount: 1 })
  const lease = lender.lease()
  void proxy.query("update users set name = ''")
  await turns()
  const [hasQueue] = queues
  expect(hasQueue()).toBe(false)
  callbacks[0](new Error("timeout"))
  await expect(lease).rejects.toThrow("timeout")
  expect(hasQueue()).toBe(true)
  client.release()
  expect(hasQueue()).toBe(false)
})

test("a release that still sends statements leaves them to the driver, since nobody waits for them", async (all) => {
  const { client, pool, proxy, queues, write } = all
  client.release()
  pool.connect = async () => Object.assign(client, { release: async () => {} })
  await (await proxy.connect()).release()
  await write()
  expect(queues).toEqual([])
})
