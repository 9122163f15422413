/** What the hook of postgres.js does with a reserved connection, which it may lend. The test plays the driver. */
// @ts-nocheck: The fakes have only the members that the hook uses.

import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { Usage } from "../../../src/tables/driver/Hooked.ts"
import * as PostgresJs from "../../../src/tables/driver/PostgresJs.ts"
import { turns } from "../../outbox/stoppedTime.ts"
import { addOutbox } from "../../support/outboxes.ts"

const update = "update users set name = ''"

/** A pool of one connection, which a layer shares. Each of the `waits` for records ends when it is called. */
const setUp = Effect.gen(function* () {
  const [sent, waits] = [new Set(), []]
  /** Like the driver's own, it is sent when it is first awaited. */
  class Query extends Promise {
    static [Symbol.species] = Promise
    // biome-ignore lint/suspicious/noThenProperty: the query is a promise already
    then(onValue, onError) {
      sent.add(this.text)
      return super.then(onValue, onError)
    }
  }
  const sqlWith = (members) =>
    Object.assign(() => {}, {
      unsafe: (text) => Object.assign(new Query((resolve) => resolve([])), { text }),
      ...members
    })
  const client = sqlWith({ options: { max: 1 }, reserve: async () => sqlWith({ release: () => {} }) })
  const wait = Effect.promise(() => new Promise((end) => waits.push(end)))
  yield* addOutbox({ database: client, forWrite: () => ({ wait }) })
  return { ...PostgresJs.ofPostgresJs(client, new Usage()), client, sent, waits }
})

const test = (name, body) => it.live(name, () => Effect.flatMap(setUp, (all) => Effect.promise(() => body(all))))

test("a write that is awaited twice waits for its records once", async ({ proxy, waits }) => {
  const write = proxy.unsafe(update)
  void Promise.all([write, write])
  await turns()
  expect(waits.length).toBe(1)
})

test("a statement is not sent into the outbox's query on its connection", async ({ lender, proxy, sent }) => {
  const sql = await proxy.reserve()
  void sql.unsafe(update).then()
  await turns()
  const loan = await lender.lease()
  void sql.unsafe("select 1").then()
  await turns()
  expect([loan.isBorrowed, sent.has("select 1")]).toEqual([true, false])
  loan.release()
  await turns()
  expect(sent.has("select 1")).toBe(true)
})

test("a reservation that has ended or failed does not make the pool look full", async (all) => {
  const { client, lender, proxy, sent } = all
  await proxy.reserve().then((sql) => sql.release())
  client.reserve = () => Promise.reject(new Error("refused"))
  await expect(proxy.reserve()).rejects.toThrow("refused")
  await lender.lease()
  expect([...sent]).toEqual([])
})
