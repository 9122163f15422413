/** The connections that a layer opens for itself, and the clients that it uses as they are. */
import { chownSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { assert } from "@effect/vitest"
import { PGlite } from "@electric-sql/pglite"
import { PGLiteSocketServer } from "@electric-sql/pglite-socket"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import postgres from "postgres"
import { limits } from "../../../src/pgcache/connect/Copy.ts"
import * as DriverCopies from "../../../src/pgcache/connect/DriverCopies.ts"
import * as CountingProxy from "../../support/CountingProxy.ts"
import * as Postgres from "../../support/postgres.ts"
import { pem } from "../../support/tls.ts"
import { poll, until } from "../../support/until.ts"
import { changing } from "../../support/withLimits.ts"
import { attach, createItems, items, settings, suite, type World, world } from "../log/world.ts"
import { connect, Server } from "../support.ts"
import { application, clients, closing, onPg, onSqlClient, pgOptions } from "./applications.ts"

const sum = "select sum(n)::int as n from items where grp = 1"

/** The backends whose last query was a layer's own. */
const ofLayers = `pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()
  and query ~ 'ghostdb_log_(confirm|watch)'`

const pidsOf = ({ sql }: World): Effect.Effect<ReadonlyArray<number>, unknown> =>
  sql.value(`array(select pid from ${ofLayers})`)

/** A server on which the role `app` needs TLS, a certificate and a password. */
const strictServer = Effect.gen(function* () {
  const folder = yield* Postgres.copied
  const files = {
    "server.crt": pem("server.crt"),
    "server.key": pem("server.key"),
    "ca.crt": pem("ca.crt"),
    "pg_hba.conf": "host all postgres all trust\nhostssl all app all md5 clientcert=verify-ca\n"
  }
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(folder, "data", name), text, { mode: 0o600 })
    if (Postgres.user !== undefined) chownSync(join(folder, "data", name), Postgres.user.uid, Postgres.user.gid)
  }
  return yield* Postgres.serve(folder, { ...settings, ssl: "on", ssl_ca_file: "ca.crt" })
})

suite("a layer", (test) => {
  for (const [name, open] of Object.entries(clients)) {
    for (const max of [1, 3]) {
      test(`on ${name} hits while all of the application's ${max} connections are taken`, function* () {
        const w = yield* world
        const app = yield* application(yield* open({ ...w, max }), [items])
        yield* app.warm(sum)
        yield* Effect.scoped(Effect.andThen(Effect.replicateEffect(app.reserve, max), app.warm(sum)))
        yield* w.sql.bump(1)
        assert.deepStrictEqual([yield* app.read(sum), app.warnings("shares")], [[{ n: 1 }], []])
      })
    }

    test(`on ${name} confirms although the only connection is taken before its first read`, function* () {
      const client = yield* open({ ...(yield* world), max: 1 })
      const app = yield* application({ ...client, run: () => Effect.succeed([]) }, [items])
      yield* client.reserve
      yield* poll(Effect.andThen(app.read(""), app.stats), ({ confirmations }) => confirmations > 0)
    })

    test(`on ${name} has its TLS, its password's function and its search_path`, function* () {
      const w = yield* attach((yield* strictServer).port, "postgres")
      yield* w.sql(`create role app login superuser password 'first'; create schema shop; set search_path = shop`)
      yield* Effect.andThen(w.sql(createItems()), w.sql(PgCache.migration([items])))
      let password = "first"
      const ssl = { ca: pem("ca.crt"), cert: pem("client.crt"), key: pem("client.key") }
      const client = yield* open({ ...w, user: "app", password: () => password, ssl, searchPath: "shop" })
      const app = yield* application(client, [items])
      yield* app.warm(sum)
      password = "second"
      yield* w.sql(`alter role app password 'second'; select pg_terminate_backend(pid) from ${ofLayers}`)
      yield* Effect.andThen(w.sql.bump(1), app.warm(sum))
      assert.deepStrictEqual(yield* app.read(sum), [{ n: 1 }])
    })

    test(`on ${name} replaces its connections while they are busy, and closes them`, function* () {
      const w = yield* Effect.andThen(changing(limits, { lifetime: 0.2 }), world)
      const app = yield* application(yield* open(w), [items])
      const seen = new Set<number>()
      yield* poll(Effect.andThen(app.read(sum), pidsOf(w)), (pids) => {
        for (const pid of pids) seen.add(pid)
        return seen.size > 3
      })
      limits.lifetime = 3600
      const other = yield* application(app, [items])
      yield* Effect.all([app.stop, other.warm(sum), other.stop])
      yield* poll(pidsOf(w), (pids) => pids.length === 0)
      assert.deepStrictEqual(yield* app.run(sum), [{ n: 0 }])
    })

    test(`on ${name} shares the one connection to a PGlite's socket`, function* () {
      const db = yield* Effect.acquireRelease(
        Effect.promise(() => PGlite.create()),
        (db) => Effect.promise(() => db.close())
      )
      yield* Effect.promise(() => db.exec(`${createItems()}; ${PgCache.migration([items])}`))
      const server = new PGLiteSocketServer({ db, host: "127.0.0.1", port: 0, maxConnections: 1 })
      yield* Effect.acquireRelease(
        Effect.promise(() => server.start()),
        () => Effect.promise(() => server.stop())
      )
      const client = yield* open({ port: Number(server.getServerConn().split(":")[1]), database: "postgres", max: 1 })
      const app = yield* Effect.andThen(client.run("select"), application(client, [items]))
      yield* Effect.all([app.warm(sum), app.run("update items set n = 5")])
      assert.deepStrictEqual([yield* app.read(sum), app.warnings("shares")], [[{ n: 5 }], []])
    })
  }

  class OwnPool extends pg.Pool {
    constructor(w: World) {
      super({ ...pgOptions(w), options: "-c search_path=shop" })
    }
  }
  const setPath = (client: pg.ClientBase) => client.query("set search_path = shop")
  const pools = {
    "a listener of connect": (w: World) => new pg.Pool(pgOptions(w)).on("connect", setPath),
    "the option onConnect": (w: World) => new pg.Pool({ ...pgOptions(w), onConnect: setPath }),
    "a subclass": (w: World) => new OwnPool(w),
    "a connection string": ({ database, port }: World) =>
      new pg.Pool({
        connectionString: `postgres://postgres@127.0.0.1:${port}/${database}?options=-csearch_path%3Dshop`
      })
  }
  for (const [how, make] of Object.entries(pools)) {
    test(`on pg has the search_path of ${how}`, function* () {
      const w = yield* world
      yield* w.sql(`create schema shop; set search_path = shop; ${createItems()}`)
      const app = yield* application(onPg(yield* closing(() => make(w))), ["items"])
      yield* Effect.all([w.sql(PgCache.migration(["items"])), app.warm(sum), w.sql.bump(1)])
      assert.deepStrictEqual([yield* app.read(sum), app.warnings("shares")], [[{ n: 1 }], []])
    })
  }

  test("copies a pool of pg whose class a tracer has patched, as dd-trace does", function* () {
    const [w, { prototype }] = [yield* world, pg.Pool]
    const { connect } = prototype
    function traced(this: pg.Pool, ...parts: Array<unknown>) {
      return Reflect.apply(connect, this, parts)
    }
    yield* Effect.acquireRelease(
      Effect.sync(() => Reflect.set(prototype, "connect", traced)),
      () => Effect.sync(() => Reflect.deleteProperty(prototype, "connect"))
    )
    const client = onPg(yield* closing(() => new pg.Pool(pgOptions({ ...w, max: 2 }))))
    const app = yield* application(client, [items])
    assert.isEmpty(app.warnings("shares"))
    yield* Effect.all([app.warm(sum), client.reserve, client.reserve])
    yield* until(app.isHit(sum))
  })

  test("uses a pool that is not wrapped, and leaves it open", function* () {
    const w = yield* world
    const driver = yield* closing(() => new pg.Pool(pgOptions({ ...w, max: 2 })))
    const layer = () => PgCache.layer([items], { driver })
    const app = yield* application({ ...(yield* clients.pg(w)), layer }, [items])
    yield* Effect.andThen(app.warm(sum), app.stop)
    assert.deepStrictEqual([driver.totalCount > 0, driver.ending, app.warnings("shares")], [true, false, []])
  })

  test("copies a pool that is wrapped after its start", function* () {
    const w = yield* world
    const driver = yield* closing(() => new pg.Pool(pgOptions({ ...w, max: 2 })))
    const run = (text: string) => Effect.suspend(() => onPg(driver).run(text))
    const app = yield* application({ run, reserve: Effect.void, layer: () => PgCache.layer([items], { driver }) }, [])
    const { reserve } = onPg(driver)
    yield* Effect.all([app.warm(sum), reserve, reserve])
    yield* until(app.isHit(sum))
  })

  test("on postgres.js pipelines no queries, whose replies an older PgBouncer could give to another client", function* () {
    const proxy = yield* CountingProxy.before(yield* Server)
    const client = yield* closing(() => postgres(proxy.server.url))
    const copy = yield* Effect.acquireRelease(DriverCopies.of(client, 1), (copy) => copy!.close)
    const query = Effect.scoped(Effect.flatMap(copy!.pool, ({ run }) => run("select pg_sleep(0.02)")))
    yield* query
    assert.strictEqual(yield* proxy.tripsOf(Effect.replicateEffect(query, 4, { concurrency: "unbounded" })), 4)
  })

  class RoutingPool extends pg.Pool {
    override connect(...parts: []) {
      return super.connect(...parts)
    }
  }
  const uncopied = {
    "a Client of pg": (w: World) =>
      closing(() => new pg.Client(pgOptions(w))).pipe(
        Effect.tap((client) => Effect.promise(() => client.connect())),
        Effect.map(onPg)
      ),
    "a pool with its own connect": (w: World) =>
      Effect.map(
        closing(() => new RoutingPool(pgOptions(w))),
        onPg
      ),
    "an unknown SqlClient": ({ database }: World) =>
      Effect.map(
        Effect.flatMap(Server, (server) => connect(server, database)),
        (sql) => {
          Reflect.deleteProperty(sql, "~@effect/sql-pg/PgClient")
          return onSqlClient(sql)
        }
      )
  }
  for (const [name, open] of Object.entries(uncopied)) {
    test(`shares ${name}, with one warning at its start`, function* () {
      const w = yield* world
      const app = yield* application(yield* open(w), [items])
      const atStart = app.warnings("cannot copy this client").length
      yield* Effect.andThen(app.warm(sum), w.sql.bump(1))
      assert.deepStrictEqual([yield* app.read(sum), atStart, app.warnings("cannot copy").length], [[{ n: 1 }], 1, 1])
    })
  }
})
