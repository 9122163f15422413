/** Reads of `PgCache` and of the outbox's stores in transactions that the application runs by itself on a wrapped driver. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { AsyncResource } from "node:async_hooks"
import { once } from "node:events"
import { Agent, createServer, get } from "node:http"
import { text } from "node:stream/consumers"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Layer, Option, Queue, Request, RequestResolver, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache, Resolver, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { Kysely, PostgresDialect, sql } from "kysely"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { rename } from "./kinds.ts"
import { database, exec, items, names, pairs, pgPool, promised, schema, secondPool, withCache } from "./support.ts"
import { apart, gate, load, pair, readers, rolledBack, select, withService } from "./untracked.ts"

const [onPg, onPostgresJs] = [pair("promises on a Pool of pg"), pair("templates on postgres.js")]
const onPrisma = pair("Prisma's adapter on a Pool of pg")

/** The tests get `read`, whose load uses the connection `on`, and `loads`, which counts the loads. */
const counting = (run, cached) => {
  const state = { loads: 0, on: undefined }
  const query = cached((id) =>
    promised(async () => {
      state.loads++
      return (await state.on.run(select(id)))[0].name
    })
  )
  const effect = (on, id) =>
    Effect.suspend(() => Effect.andThen(Effect.succeed(Object.assign(state, { on })), query(id)))
  return { effect, loads: () => state.loads, read: (on, id) => run(effect(on, id)) }
}

const declared = { args: Schema.Number, schema: Schema.String, ttl: "1 hour", reads: (id) => [items.where({ id })] }

const caches = {
  "the outbox": (one, test) =>
    withService(one, (service) =>
      test({ ...service, ...counting(service.run, (f) => Outbox.query("name", f, declared)) })
    ),
  PgCache: ({ connect, use }, test) =>
    withCache(() =>
      Effect.gen(function* () {
        const raw = yield* connect
        yield* promised(() => exec(raw, `drop schema if exists ghostdb_log cascade; ${schema}`))
        yield* promised(() => exec(raw, PgCache.migration([items])))
        const context = yield* Layer.build(PgCache.layer([items], { driver: yield* secondPool(raw) }))
        const [driver, run] = [PgCache.driver(raw), Effect.runPromiseWith(context)]
        yield* promised(() =>
          test({ db: use(driver), driver, run, ...counting(run, (f) => PgCache.query("name", f, declared)) })
        )
      })
    )
}

/** Whether a read of the item 1 gets its committed name without a load. */
const hits = async ({ db, loads, read }) => {
  const before = loads()
  return (await read(db, 1)) === "old" && loads() === before
}

/** Gives the item 1 an entry. A transaction of another test can make `PgCache` drop one. */
const warm = async (service) => {
  for (let attempt = 0; attempt < 20; attempt++) if (await hits(service)) return
  assert.fail("there are no hits")
}

/** Runs a request, and tells whether another has a hit while the first awaits `pause`. */
const beside = async (service, request) => {
  const [paused, resumed] = [gate(), gate()]
  await warm(service)
  const result = apart(() =>
    request(() => {
      paused.open()
      return resumed.opened
    })
  )
  await Promise.race([paused.opened, result])
  const othersHit = await hits(service).finally(resumed.open)
  return { inside: await result, othersHit }
}

const on = (client) => ({ run: async (text) => (await client.query(text)).rows })

describe.skipIf(!Postgres.isInstalled).each(Object.entries(caches))("a plain transaction with %s", (_, withReads) => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const one of pairs) {
      it.effect(`reads its own writes, also around savepoints, and leaves none behind: ${one.name}`, () =>
        withReads(one, async (service) => {
          const { db, read } = service
          await warm(service)
          const inside = await rolledBack(db, async (tx) => [
            await rolledBack(tx, (inner) => inner.run(rename(1)).then(() => read(inner, 1))),
            await read(tx, 1),
            await tx.run(rename(1)).then(() => read(tx, 1))
          ])
          assert.deepStrictEqual(inside, ["new", "old", "new"])
          assert.strictEqual(await read(db, 1), "old")
          await warm(service)
        })
      )
    }

    // Prisma takes its connection after an `await`. `unmarked.test.ts` has what that costs.
    for (const one of pairs.filter(({ name }) => /Pool|postgres\.js/.test(name) && !name.includes("Prisma"))) {
      it.effect(`leaves other requests their hits: ${one.name}`, () =>
        withReads(one, async (service) => {
          const found = await beside(service, (pause) =>
            rolledBack(service.db, async (tx) => {
              await tx.run(rename(1))
              await pause()
              return service.read(tx, 1)
            })
          )
          assert.deepStrictEqual(found, { inside: "new", othersHit: true })
        })
      )
    }

    const send = (client, text) => promised(() => exec(client, text))
    const inFiber = ({ effect }, client, pause) =>
      Effect.gen(function* () {
        yield* Effect.all([Effect.yieldNow, send(client, rename(1)), Effect.sleep(1), promised(pause)])
        const read = effect({ run: (text) => exec(client, text).then((result) => result.rows ?? result) }, 1)
        return yield* Effect.flatMap(Effect.forkChild(read), Fiber.join)
      })
    const byStatements = (service, checkOut, pause) =>
      service.run(
        Effect.acquireUseRelease(
          checkOut,
          (client) => Effect.andThen(send(client, "begin"), inFiber(service, client, pause)),
          (client) => Effect.map(send(client, "rollback"), () => client.release())
        )
      )

    /** Each form writes the item 1, pauses, reads it and rolls back. */
    const forms = {
      "Effect's steps": [onPg, (service, pause) => byStatements(service, promised(service.driver.connect), pause)],
      "a connection that another fiber takes": [
        onPg,
        (service, pause) =>
          byStatements(service, Effect.flatMap(Effect.forkChild(promised(service.driver.connect)), Fiber.join), pause)
      ],
      "sql.reserve": [onPostgresJs, (service, pause) => byStatements(service, promised(service.driver.reserve), pause)],
      "a fiber that takes it out of sql.begin": [
        onPostgresJs,
        (service, pause) => {
          const done = gate()
          let ended: Promise<unknown> | undefined
          const begin = Effect.callback((resume) => {
            ended = service.driver.begin((tx) => Promise.resolve(resume(Effect.succeed(tx))).then(() => done.opened))
          })
          const end = (tx) =>
            Effect.andThen(
              Effect.map(send(tx, "rollback"), done.open),
              promised(() => ended)
            )
          return service.run(Effect.acquireUseRelease(begin, (tx) => inFiber(service, tx, pause), end))
        }
      ],
      "a function that begins it, and returns the client": [
        onPg,
        async ({ driver, read }, pause) => {
          const begin = async () => {
            const client = await driver.connect()
            await client.query("begin")
            await client.query(rename(1))
            return client
          }
          const client = await begin()
          await pause()
          return read(on(client), 1).finally(() => client.query("rollback").finally(client.release))
        }
      ],
      "nested callbacks": [
        onPg,
        ({ driver, read }, pause) =>
          new Promise((resolve) =>
            driver.connect((_, client, done) =>
              client.query("begin", () =>
                client.query(rename(1), () => {
                  const name = pause().then(() => read(on(client), 1))
                  resolve(name.finally(() => client.query("rollback").finally(() => done())))
                })
              )
            )
          )
      ],
      "Kysely's startTransaction": [
        onPg,
        async ({ driver, read }, pause) => {
          const db = new Kysely({ dialect: new PostgresDialect({ pool: driver }) })
          await sql`select 1`.execute(db)
          // Old versions lack it.
          if (db.startTransaction === undefined) return pause().then(() => "new")
          const tx = await db.startTransaction().execute()
          const run = async (text) => (await sql.raw(text).execute(tx)).rows
          await run(rename(1)).then(pause)
          return read({ run }, 1).finally(() => tx.rollback().execute())
        }
      ],
      "a runPromise inside Transactions.around": [
        onPg,
        ({ db, read, run }, pause) => {
          const body = (tx) =>
            tx
              .run(rename(1))
              .then(pause)
              .then(() => read(tx, 1))
          return run(Transactions.around(promised(() => rolledBack(db, body))))
        }
      ],
      "a runPromise in a helper's body, with Prisma's adapter": [
        onPrisma,
        ({ db, read, run }, pause) => {
          const transaction = (body) =>
            run(
              Transactions.fromCallback(db.transaction)((tx) =>
                Effect.flatMap(
                  promised(() => body(tx)),
                  Effect.fail
                )
              ).pipe(Effect.flip)
            )
          return transaction((tx) =>
            tx
              .run(rename(1))
              .then(pause)
              .then(() => read(tx, 1))
          )
        }
      ]
    }
    for (const [name, [one, form]] of Object.entries(forms)) {
      it.effect(`reads its own writes beside others' hits: ${name}`, () =>
        withReads(one, async (service) => {
          const found = await beside(service, (pause) => form(service, pause))
          assert.deepStrictEqual(found, { inside: "new", othersHit: true })
        })
      )
    }

    it.effect("reads its own writes in a fiber that is older than the transaction", () =>
      withReads(onPg, async (service) => {
        const { db, effect, run } = service
        await warm(service)
        const jobs = await run(Queue.unbounded())
        const job = (tx) =>
          Effect.andThen(
            promised(() => tx.run(rename(1))),
            effect(tx, 1)
          )
        const worker = run(Effect.flatMap(Queue.take(jobs), job))
        assert.strictEqual(await rolledBack(db, (tx) => run(Queue.offer(jobs, tx)).then(() => worker)), "new")
      })
    )

    it.effect("reads its own writes in any context if all loads use its connection", () =>
      withReads(pair("promises on a Client of pg"), async (service) => {
        const { db, read } = service
        await warm(service)
        await apart(() => db.run("begin").then(() => db.run(rename(1))))
        assert.strictEqual(await read(db, 1).finally(() => db.run("rollback")), "new")
      })
    )

    it.effect("is still known after another has ended, which the same code has begun", () =>
      withReads(onPg, async (service) => {
        const { db, read } = service
        await warm(service)
        const inside = await rolledBack(db, async (tx) => {
          await tx.run(rename(1))
          await db.transaction((other) => other.run(rename(2)))
          return read(tx, 1)
        })
        assert.strictEqual(inside, "new")
      })
    )

    it.effect("does not pass its mark on by the pool's queue, or by a socket that is kept alive", () =>
      withReads({ ...onPg, connect: Effect.flatMap(database, (url) => pgPool(url, { max: 2 })) }, async (service) => {
        const { driver } = service
        await warm(service)
        let client: unknown
        const server = createServer(async ({ url }, response) => {
          if (url === "/read") return response.end(String(await hits(service)))
          client = await driver.connect()
          await client.query("begin").then(() => client.query(rename(1)))
          response.end()
        })
        await once(server.listen(0, "127.0.0.1"), "listening")
        const agent = new Agent({ keepAlive: true, maxSockets: 1 })
        const ask = (path) =>
          new Promise((resolve) => get({ host: "127.0.0.1", port: server.address().port, path, agent }, resolve)).then(
            text
          )
        const overSocket = await ask("/begin").then(() => ask("/read"))
        const held = await apart(() => driver.connect())
        const afterQueue = new Promise((resolve) => driver.connect((_, __, done) => resolve(done() ?? hits(service))))
        await apart(async () => {
          await held.query("begin")
          await held.query("commit").then(() => held.release())
        })
        assert.deepStrictEqual([overSocket, await afterQueue], ["true", true])
        await client.query("rollback").finally(client.release)
        agent.destroy()
        await once(server.close(), "close")
      })
    )

    it.effect("is left by Transactions.outside", () =>
      withReads(onPg, async (service) => {
        const { db, effect, run } = service
        await warm(service)
        const read = (tx) => tx.run(rename(1)).then(() => run(Transactions.outside(effect(tx, 1))))
        assert.strictEqual(await rolledBack(db, read), "old")
      })
    )
  })
})

describe.skipIf(!Postgres.isInstalled)("a store in a plain transaction", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    const near = () => Layer.provide(NearCache.layer({ capacity: 100, consistent: true }), GhostDBTest)
    const ways = {
      ...readers,
      "a local query": (load) => Outbox.query("local", () => load, { ...declared, local: true })(1),
      together: (load) => NearCache.together(names.getOrElse(1, load))
    }
    for (const [name, reader] of Object.entries(ways)) {
      it.effect.each([onPg, onPrisma])(`gives no entry that hides its write: ${name} with $name`, (one) =>
        withService(
          one,
          async ({ db, run, settled }) => {
            for (const _ of [1, 2]) await settled(reader(load(db, 1)))
            const inside = await rolledBack(db, (tx) => tx.run(rename(1)).then(() => run(reader(load(tx, 1)))))
            assert.deepStrictEqual([inside, await settled(reader(load(db, 1)))], ["new", "old"])
          },
          near()
        )
      )
    }

    it.effect("has its written values, unless they are copies of rows", () =>
      withService(onPg, async ({ db, read, run }) => {
        const store = (name, transactional) => GhostDB.store(name, Schema.String, { ttl: "1 hour", transactional })
        const [sessions, copies, remote] = [store("session"), store("copy", true), store("remote", false)]
        await read(db, 1)
        await run(
          Effect.all([sessions.put("a", "Ann"), copies.put("a", "row"), remote.getOrElse("a", Effect.succeed("far"))])
        )
        const reads = [
          names.get(1),
          names.request(1),
          copies.get("a"),
          sessions.get("a"),
          sessions.get("b"),
          remote.get("a")
        ]
        const found = await db.transaction(() => run(Effect.andThen(sessions.put("b", "Bea"), Effect.all(reads))))
        assert.deepStrictEqual(found.map(Option.getOrNull), [null, null, null, "Ann", "Bea", "far"])
      })
    )

    class NameOf extends Request.TaggedClass("NameOf")<{ readonly on: unknown }, string> {}
    const resolvers = {
      cached: Resolver.cached(
        RequestResolver.fromEffect(({ request }) => load(request.on, 1)),
        { store: names, key: () => 1 }
      ),
      forCallers: Effect.succeed(
        Resolver.forCallers(RequestResolver.fromEffect(({ request }) => names.getOrElse(1, load(request.on, 1))))
      )
    }
    const cases = [onPg, onPrisma].flatMap((one) => Object.entries(resolvers).map((entry) => [one, ...entry]))
    for (const [one, name, made] of cases) {
      it.effect(`shares no batch with a caller outside it: ${name} with ${one.name}`, () =>
        withService(one, async ({ db, read, run }) => {
          await read(db, 1)
          const closed = gate()
          const resolver = RequestResolver.setDelayEffect(
            await run(made),
            promised(() => closed.opened)
          )
          const ask = (on) => run(Effect.request(new NameOf({ on }), resolver))
          const [early, askOutside] = [ask(db), AsyncResource.bind(() => ask(db))]
          const answers = await rolledBack(db, async (tx) => {
            await tx.run(rename(1))
            const names = [askOutside(), ask(tx), askOutside()]
            closed.open()
            return Promise.all([early, ...names])
          })
          assert.deepStrictEqual(answers, ["old", "old", "new", "old"])
        })
      )
    }
  })
})
