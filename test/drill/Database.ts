/** The PostgreSQL of a drill. The service logs in as `app`, which has a password and is no superuser. */
import { existsSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect } from "effect"
import { connect, queryAt } from "../support/plainSql.ts"
import { freePort } from "../support/ports.ts"
import * as Postgres from "../support/postgres.ts"
import { poll, until } from "../support/until.ts"
import { schema } from "./setUps.ts"
import { killAll } from "./system.ts"

/** `onWarning` gets the warnings of the outbox's triggers. */
export const start = (limits: Readonly<Record<string, string>>, onWarning: (line: string) => void) =>
  Effect.gen(function* () {
    const folder = yield* Postgres.copied
    const port = yield* freePort
    const logins = ["host all postgres 127.0.0.1/32 trust", "host all app 127.0.0.1/32 scram-sha-256"]
    writeFileSync(join(folder, "data", "pg_hba.conf"), logins.join("\n"))
    // `fsync` is on by default, and off in the other tests.
    const serve = Postgres.serve(folder, { port: `${port}`, fsync: "on", ...limits }, "SIGQUIT", (line) => {
      if (/WARNING: +GhostDB outbox/.test(line)) onWarning(line)
    })
    const { url: adminUrl } = yield* serve
    const query = (text: string) => queryAt(adminUrl, text)
    const urlWith = (password: string) => `postgres://app:${password}@127.0.0.1:${port}/postgres`
    const url = urlWith("first")
    yield* query("create role app login password 'first'; alter database postgres owner to app")
    yield* queryAt(url, schema)

    const pid = () => Number.parseInt(readFileSync(join(folder, "data", "postmaster.pid"), "utf8"), 10)

    /** Ends the server. SIGINT is the shutdown of `pg_ctl restart`. */
    const end = (signal: "SIGINT" | "SIGKILL") =>
      Effect.gen(function* () {
        const server = pid()
        if (signal === "SIGKILL") yield* killAll(server)
        else process.kill(server, signal)
        yield* until("PostgreSQL has ended", () => !existsSync(`/proc/${server}`))
      })

    /** Waits until the notes that the outbox has at this moment are gone. */
    const untilApplied = Effect.gen(function* () {
      const run = yield* connect(adminUrl)
      const [{ last }] = yield* run("select coalesce(max(id), 0) as last from ghostdb.ghostdb_outbox")
      const notes = run(`select * from ghostdb.ghostdb_outbox where id <= ${last} limit 3`)
      yield* poll(notes, ({ length }) => length === 0, "the outbox's notes are applied")
    }).pipe(Effect.scoped)

    /** The number of todos of each organisation. */
    const counts = Effect.map(
      query("select org_id, count(*)::int from todos group by org_id"),
      (rows) => new Map<number, number>(rows.map(({ count, org_id }) => [org_id, count]))
    )

    return { adminUrl, counts, end, pid, query, start: serve, untilApplied, url, urlWith }
  })

export type Database = Effect.Success<ReturnType<typeof start>>
