/** Each load of a batch gets the rows that it lacks, and so does a load whose plan leaves a table out. */
import { describe, expect, layer } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Request, RequestResolver, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { inTransaction, isolated, run, serverLayer, startIdle, track } from "../support.ts"

const [users, teams] = [Outbox.table("users", { id: "integer" }), Outbox.table("teams", { name: "text" })]

const User = Context.Reference("test/batched-loads/User", { defaultValue: () => "" })

type Read = Effect.Effect<string, unknown, GhostDB | SqlClient.SqlClient>

const select = (text: string, ...parameters: ReadonlyArray<unknown>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe<{ id: number; text: string }>(text, parameters))

const labels = (ids: ReadonlyArray<number>) =>
  select(`select id, users.name || title as text from users join teams on teams.name = team where id in (${ids})`)

class Label extends Request.TaggedClass("Label")<{ readonly id: number }, string, unknown, SqlClient.SqlClient> {}

type Entries = ReadonlyArray<Request.Entry<Label>>

const exitsOf = (entries: Entries) =>
  Effect.zipWith(labels(entries.map(({ request }) => request.id)), User, (rows, user) => () => {
    for (const entry of entries)
      entry.completeUnsafe(Exit.succeed(user + rows.find(({ id }) => id === entry.request.id)?.text))
  })

/** The types of a resolver leave no room for services, which a batch has all the same. */
const make = (answer: (entries: Entries) => Effect.Effect<unknown, unknown, SqlClient.SqlClient>) =>
  RequestResolver.make<Label>((entries) => answer(entries) as Effect.Effect<void>)

const atOnce = (entries: Entries) => Effect.flatMap(exitsOf(entries), Effect.sync)

const resolvers = {
  "a plain resolver": () => make(atOnce),
  forCallers: () => Resolver.forCallers(make(atOnce)),
  "a resolver that answers in turn": () => make((entries) => Effect.forEach(entries, (entry) => atOnce([entry]))),
  "a resolver that answers in a promise": () =>
    make((entries) =>
      Effect.flatMap(exitsOf(entries), (complete) => Effect.promise(() => Promise.resolve().then(complete)))
    )
}

let queries = 0

/** A query on a resolver, whose `reads` lacks the teams and names the user `id + offset`. */
const queryOn = (resolver: RequestResolver.RequestResolver<Label>, offset = 0) => {
  const state = { requests: 0, awaited: 0 }
  const gathering = RequestResolver.makeWith<Label>({
    ...resolver,
    batchKey: (entry) => {
      state.requests++
      return resolver.batchKey(entry)
    },
    delay: until(() => state.requests >= state.awaited)
  })
  const ask = (id: number) => Effect.request(new Label({ id }), gathering)
  const options = { args: Schema.Number, schema: Schema.String, ttl: "1 hour" } as const
  const query = Outbox.query(`label ${queries++}`, ask, {
    ...options,
    reads: (id) => [users.where({ id: id + offset })]
  })
  /** Runs two reads whose requests form one batch, in this order. */
  const inOrder = Effect.fnUntraced(function* (first: Read, second: Read) {
    state.awaited = state.requests + 2
    const fiber = yield* Effect.forkChild(first)
    yield* until(() => state.requests === state.awaited - 1)
    yield* Effect.all([second, Fiber.join(fiber), GhostDB.awaitIdle])
  })
  return { ask, query, inOrder, state }
}

const write = (text: string) => inTransaction(run(text))

describe.skipIf(!Postgres.isInstalled)("a load of the outbox", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    type Test = Parameters<ReturnType<typeof isolated>>[0]
    const setUp = run(
      "create table teams (name text constraint one_name primary key, title text)",
      "insert into teams values ('a', '!'), ('b', '!')",
      "insert into users values (1, 'Ann', 'a'), (2, 'Bob', 'b')"
    )
    const test = (title: string, body: Test) =>
      it.effect(title, () => isolated()(Effect.all([setUp, track, startIdle([users, teams]), body])))

    for (const [kind, resolverOf] of Object.entries(resolvers)) {
      test(
        `sees a write to a table that it has forgotten, or to a row that it has misnamed, behind ${kind}`,
        Effect.gen(function* () {
          let round = 0
          for (const [offset, isLoad] of [0, -1, 10].flatMap((one) => [[one, true] as const, [one, false] as const])) {
            for (const change of [
              "update teams set title = '$' where name = 'b'",
              "update users set name = '$' where id = 2"
            ]) {
              const { ask, inOrder, query } = queryOn(resolverOf(), offset)
              yield* inOrder(isLoad ? query(1) : ask(1), query(2))
              yield* write(change.replace("$", `new ${++round}`))
              expect(yield* query(2), `${change}, ${offset}, ${isLoad}`).toContain(`new ${round}`)
            }
          }
        })
      )

      test(
        `is not stored from a batch with another user's services, behind ${kind}`,
        Effect.gen(function* () {
          const { inOrder, query, state } = queryOn(resolverOf())
          const [anns, bobs] = [
            Effect.provideService(query(1), User, "ann "),
            Effect.provideService(query(2), User, "bob ")
          ]
          yield* Effect.all([inOrder(anns, bobs), bobs, GhostDB.awaitIdle])
          expect([yield* anns, yield* bobs, state.requests]).toEqual(["ann Ann!", "bob Bob!", 3])
        })
      )
    }

    for (const kind of ["a plain resolver", "forCallers"] as const) {
      test(
        `has hits after a batch of callers who are alike, behind ${kind}`,
        Effect.gen(function* () {
          const { inOrder, query, state } = queryOn(resolvers[kind]())
          yield* inOrder(Effect.withSpan(query(1), "one"), Effect.withSpan(query(2), "other"))
          expect([yield* query(1), yield* query(2), state.requests]).toEqual(["Ann!", "Bob!", 2])
        })
      )
    }

    test(
      "sees a write to a misnamed row of a loader that runs for several keys under a lock",
      Effect.gen(function* () {
        const store = GhostDB.store("locked", Schema.String, { key: Schema.Number, ttl: "1 hour", lock: true })
        const read = store.getOrElseMany([1, 2], (ids) =>
          Effect.andThen(
            Outbox.reads(users.where({ id: 10 })),
            Effect.map(labels(ids), (rows) => rows.map(({ id, text }) => [id, text] as const))
          )
        )
        yield* Effect.all([read, read, write("update users set name = 'Ben' where id = 2")])
        expect((yield* read).get(2)).toBe("Ben!")
      })
    )

    test(
      "sees a row of a table that its plan has left out, once the key of that is gone",
      Effect.gen(function* () {
        const text = "select count(*)::text as text from users left join teams on teams.name = team where id = 1"
        const count = Outbox.query("count", (_: number) => Effect.map(select(text), ([row]) => String(row?.text)), {
          args: Schema.Number,
          schema: Schema.String,
          ttl: "1 hour",
          reads: (id) => [users.where({ id })]
        })
        yield* Effect.all([count(1), count(1), run("alter table teams drop constraint one_name")])
        expect(yield* Effect.andThen(write("insert into teams values ('a', '?')"), count(1))).toBe("2")
      })
    )
  })
})
