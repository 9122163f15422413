/**
 * A user's tests with an audited driver, for `bun test` and `deno test`. These runtimes call no async hook, so the audit
 * follows promises in another way than on Node.js.
 */
import { deepStrictEqual } from "node:assert/strict"
import { test } from "node:test"
import { PGlite } from "@electric-sql/pglite"
import { drizzle } from "drizzle-orm/pglite"
import { Cause, Effect, Exit, Latch, Layer, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"

const [todos, users] = [Outbox.table("todos", { org_id: "integer" }), Outbox.table("users", { id: "integer" })]

const driver = Outbox.driver(new PGlite())
await driver.exec(`create table todos as select 7 as org_id; create table users as select 1 as id;
  ${Outbox.migration([todos, users])}`)
const db = drizzle({ client: driver })

const Audited = Layer.provideMerge(
  Outbox.layer([todos, users], { driver, pollInterval: "1 hour", listen: false }),
  GhostDB.audited(GhostDBTest)
)

/** Sends a query from a later turn of the event loop, where no fiber runs. */
const query = (text: string) =>
  Effect.promise(async () => {
    await new Promise((resolve) => setTimeout(resolve, 1))
    await db.execute(text)
  })

const [ofTodos, ofUsers] = [query("select from todos where org_id = 7"), query("select from users")]

const load = (name: string, rows: Outbox.Rows, body: Effect.Effect<unknown, never, GhostDB>) =>
  GhostDB.store(name, Schema.String, { ttl: "1 hour" }).getOrElse(
    "key",
    Effect.as(Effect.andThen(Outbox.reads(rows), body), "value")
  )

/** Adds a test that expects these findings, each as a store and a table. */
const finds = (title: string, expected: ReadonlyArray<string>, body: Effect.Effect<unknown, unknown, GhostDB>) =>
  test(title, { timeout: 300_000 }, async () => {
    const exit = await Effect.runPromiseExit(Effect.provide(GhostDB.auditAll(body), Audited))
    const text = Exit.isFailure(exit) ? Cause.pretty(exit.cause) : ""
    const found = Array.from(text.matchAll(/store "(\w+)" reads .*?the table (\w+)/g), ([, a, b]) => `${a}: ${b}`)
    deepStrictEqual([[...new Set(found)].sort(), text === ""], [expected, expected.length === 0], text)
  })

const own = todos.where({ org_id: 7 })

finds("a missing table is found", ["wrong: todos"], load("wrong", users.all, ofTodos))

finds(
  "each query belongs to its own load, among other loads and fibers of none",
  ["forgetful: users"],
  Effect.all(
    [
      load("todos", own, Effect.andThen(ofTodos, ofTodos)),
      load("users", users.all, Effect.all([ofUsers, ofUsers], { concurrency: 2 })),
      load("forgetful", own, Effect.andThen(ofTodos, ofUsers)),
      load("outer", own, Effect.andThen(load("inner", users.all, ofUsers), ofTodos)),
      Effect.forEach([1, 2, 3], () => Effect.andThen(Effect.yieldNow, ofUsers))
    ],
    { concurrency: "unbounded" }
  )
)

finds(
  "a fiber that a load has woken is no part of it",
  [],
  Effect.gen(function* () {
    const [isLoading, hasRead] = [yield* Latch.make(), yield* Latch.make()]
    const waking = load("waking", own, Effect.all([ofTodos, isLoading.open, hasRead.await]))
    yield* Effect.all([Effect.all([isLoading.await, ofUsers, hasRead.open]), waking], { concurrency: 2 })
  })
)

finds(
  "nor is a promise that its fiber has made before",
  [],
  Effect.gen(function* () {
    let begin = () => {}
    const earlier = new Promise<void>((resolve) => {
      begin = resolve
    }).then(() => db.execute("select from users"))
    const beginning = Effect.sync(() => begin())
    yield* load("later", own, Effect.all([ofTodos, beginning, Effect.promise(() => earlier)]))
  })
)
