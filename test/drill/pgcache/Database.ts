/** The PostgreSQL of the drill. The service reaches it through a proxy, whose address outlasts a failover. */
import { existsSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { queryAt } from "../../support/plainSql.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll, until } from "../../support/until.ts"
import * as SlowProxy from "../SlowProxy.ts"
import { killAll } from "../system.ts"
import { table, todos } from "./todos.ts"

export const start = Effect.gen(function* () {
  /** How many confirmations and loads the first server has begun, by its own log. */
  const statements = { confirmations: 0, loads: 0 }
  const folder = yield* Postgres.copied
  // Only the first line of a message names its kind.
  let kind: string | undefined
  const serve = Postgres.serve(folder, { log_statement: "all" }, "SIGQUIT", (line) => {
    kind = / ([A-Z]+): {2}/.exec(line)?.[1] ?? kind
    if (kind === "LOG" && line.includes("ghostdb_log_confirm")) statements.confirmations++
    if (/LOG: .*select version from todos where/.test(line)) statements.loads++
  })
  let primary = yield* serve
  const query = (text: string) => Effect.suspend(() => queryAt(primary.url, text))
  yield* Effect.forEach([table, PgCache.migration([todos])], query)
  const proxy = yield* SlowProxy.before(primary.url)
  const pid = () => Number.parseInt(readFileSync(join(folder, "data", "postmaster.pid"), "utf8"), 10)

  /** Ends the first server. SIGINT is the shutdown of `pg_ctl restart`. */
  const end = (signal: "SIGINT" | "SIGKILL") =>
    Effect.gen(function* () {
      const server = pid()
      if (signal === "SIGKILL") yield* killAll(server)
      else process.kill(server, signal)
      yield* until("PostgreSQL has ended", () => !existsSync(`/proc/${server}`))
    })

  /** Makes a server the one that `query` and `psql` use. */
  const use = (server: Postgres.Server) => {
    primary = server
  }

  /** Ends the replication for good. */
  const refuseStandbys = Effect.gen(function* () {
    writeFileSync(join(folder, "data", "pg_hba.conf"), "host all all 127.0.0.1/32 trust")
    yield* query("select pg_reload_conf()")
    const senders = query("select pg_terminate_backend(pid) from pg_stat_replication")
    yield* poll(senders, ({ length }) => length === 0, "no standby is connected")
  })

  return {
    end,
    pid,
    primary: () => primary,
    proxy,
    query,
    refuseStandbys,
    restart: Effect.map(serve, use),
    statements,
    use,
    /** Keeps the service from the database, until `admit`. */
    exclude: Effect.sync(() => proxy.moveTo(undefined)),
    admit: Effect.sync(() => proxy.moveTo(primary.port)),
    versions: Effect.map(query("select version from todos where version > 0"), (rows) =>
      rows.map(({ version }): number => version)
    )
  }
})

export type Database = Effect.Success<typeof start>
