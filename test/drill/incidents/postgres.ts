/** The incidents of PostgreSQL. */
import { Effect, Fiber } from "effect"
import { expect } from "vitest"
import { connect, queryAt } from "../../support/plainSql.ts"
import { user } from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import { type Cache, nodes, redis } from "../caches.ts"
import type { Incident, Scene } from "../Incident.ts"
import { childrenOf, frozen, limit } from "../system.ts"

/** In each of these incidents, a write can commit just before the layer loses the database. */
const usual = { on: { nodes, Redis: redis }, mayFail: ["read", "write"], exceptions: ["V16"] } as const

/** Waits until the outcome of a query on a new connection, which is "success" or its error, matches. */
const untilOutcome = (url: string, expected: RegExp, text = "select") =>
  poll(
    Effect.match(queryAt(url, text), { onFailure: (error) => error, onSuccess: () => "success" }),
    (outcome) => expected.test(outcome),
    `the outcome of "${text}" matches ${expected}`
  )

/** The connections that a layer has used last. Ending them stands for the end of their lifetime in the pool. */
const ofLayers = "from pg_stat_activity where usename = 'app' and (query ~ 'ghostdb' or query !~ 'todos')"

const hasRows = ({ length }: ReadonlyArray<unknown>) => length > 0

const endedBy =
  (signal: "SIGINT" | "SIGKILL") =>
  ({ database, serve }: Scene<Cache>) =>
    Effect.gen(function* () {
      // Only the recovery from a crash empties an unlogged table.
      yield* database.query("create unlogged table witness as select 1")
      yield* database.end(signal)
      yield* untilOutcome(database.url, /ECONNREFUSED/)
      yield* serve
      yield* database.start
      expect(yield* database.query("select from witness")).toHaveLength(signal === "SIGKILL" ? 0 : 1)
    })

export const restarted: Incident = { ...usual, name: "PostgreSQL restarts", run: endedBy("SIGINT") }

const killed: Incident = { ...usual, name: "PostgreSQL is killed", run: endedBy("SIGKILL") }

const freezes: Incident = {
  ...usual,
  name: "PostgreSQL freezes",
  run: ({ database, serve }) =>
    Effect.gen(function* () {
      // Requests wait for the database, so the freeze has a length: more than the five seconds of all timeouts.
      const serving = yield* Effect.forkChild(serve)
      yield* frozen(database.pid(), database.query("select"), Effect.sleep("7 seconds"))
      yield* Fiber.join(serving)
    })
}

const outOfConnections: Incident = {
  ...usual,
  name: "PostgreSQL is out of connections",
  limits: { max_connections: "30" },
  run: ({ database, serve }) =>
    Effect.gen(function* () {
      const query = yield* connect(database.adminUrl)
      // A superuser also takes the reserved slots, so the service cannot regain one that it has just lost.
      const another = Effect.match(connect(database.adminUrl), { onFailure: String, onSuccess: () => "success" })
      const takeAll = poll(another, (outcome) => outcome.includes("too many clients"))
      yield* takeAll
      yield* serve
      for (const { pid } of yield* poll(query(`select pid ${ofLayers}`), hasRows)) {
        yield* query(`select pg_terminate_backend(${pid})`)
        yield* poll(query(`select from pg_stat_activity where pid = ${pid}`), (rows) => !hasRows(rows))
        yield* takeAll
      }
      yield* untilOutcome(database.url, /too many clients|slots are reserved/)
      yield* serve
    }).pipe(Effect.scoped, Effect.andThen(untilOutcome(database.url, /success/)))
}

const outOfMemory: Incident = {
  ...usual,
  name: "PostgreSQL is out of memory",
  // A trigger that gets no memory lets its write succeed without a note.
  exceptions: ["V16", "V17"],
  run: ({ database, serve }) =>
    Effect.gen(function* () {
      const query = yield* connect(database.adminUrl)
      yield* query("create unlogged table witness as select 1")
      const [{ pid }] = yield* query("select pg_backend_pid() as pid")
      // First the sessions get no more memory. One may have ended since it was listed.
      const sessions = yield* query("select pid from pg_stat_activity where backend_type = 'client backend'")
      for (const session of sessions) yield* Effect.ignore(limit(session.pid, "data", 1, user))
      expect(yield* Effect.flip(query("select repeat('x', 10000000)"))).toMatch(/out of memory/)
      yield* serve
      // Then one is killed, as by Linux's OOM killer. The server ends the others, and recovers without a new start.
      expect(childrenOf(database.pid())).toContain(pid)
      process.kill(pid, "SIGKILL")
      yield* serve
      yield* untilOutcome(database.adminUrl, /division by zero/, "select 1 / count(*) from witness")
    })
}

const refusesWrites: Incident = {
  ...usual,
  name: "PostgreSQL refuses writes",
  mayFail: ["write"],
  run: ({ database, serve }) =>
    Effect.gen(function* () {
      // Hosted servers turn this on when their disk is nearly full.
      const setReadOnly = (value: "on" | "off", outcome: RegExp) =>
        Effect.all([
          database.query(`alter system set default_transaction_read_only = ${value}`),
          database.query("select pg_reload_conf()"),
          untilOutcome(database.url, outcome, "delete from todos where false")
        ])
      yield* setReadOnly("on", /read-only transaction/)
      yield* serve
      yield* setReadOnly("off", /success/)
    })
}

const changedPassword: Incident = {
  ...usual,
  name: "PostgreSQL's password changes before a deploy",
  run: ({ database, replace, serve }) =>
    Effect.gen(function* () {
      yield* database.query("alter role app password 'second'")
      yield* untilOutcome(database.url, /password authentication failed/)
      yield* poll(database.query(`select pg_terminate_backend(pid) ${ofLayers}`), hasRows)
      yield* serve
      const env = { DATABASE_URL: database.urlWith("second") }
      yield* replace(0, env)
      yield* serve
      yield* replace(1, env)
    })
}

export const all = [restarted, killed, freezes, outOfConnections, outOfMemory, refusesWrites, changedPassword]
