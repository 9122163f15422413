/** A throw-away PgBouncer on loopback. A test that needs one is skipped unless `isInstalled` holds. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, writeFileSync } from "node:fs"
import { delimiter, join } from "node:path"
import { Effect, type Scope } from "effect"
import { freePort } from "./ports.ts"
import * as Postgres from "./postgres.ts"

const onPath = (process.env.PATH ?? "").split(delimiter)

/** Debian puts it into `sbin`, which only root has on the PATH. So the `sbin` beside each folder counts too. */
const program = [...onPath, ...onPath.map((folder) => join(folder, "../sbin"))]
  .map((folder) => join(folder, "pgbouncer"))
  .find((file) => existsSync(file))

/** Whether the machine has PgBouncer. */
export const isInstalled = program !== undefined

/** Starts a PgBouncer for all databases of a server, with three connections to each. It ends with the scope. */
export const before = (
  server: Postgres.Server,
  mode: "transaction" | "session" = "transaction"
): Effect.Effect<Postgres.Server, never, Scope.Scope> =>
  Effect.gen(function* () {
    const cwd = yield* Postgres.temporaryFolder
    const port = yield* freePort
    const settings = [
      "[databases]",
      `* = host=127.0.0.1 port=${server.port} user=postgres`,
      "[pgbouncer]",
      "listen_addr = 127.0.0.1",
      `listen_port = ${port}`,
      "unix_socket_dir =",
      "auth_type = any",
      `pool_mode = ${mode}`,
      "default_pool_size = 3",
      "max_client_conn = 300"
    ]
    writeFileSync(join(cwd, "pgbouncer.ini"), `${settings.join("\n")}\n`, { mode: 0o644 })
    const child = yield* Effect.acquireRelease(
      // It refuses to run as root, as PostgreSQL does.
      Effect.sync(() =>
        spawn(program ?? "pgbouncer", ["pgbouncer.ini"], { cwd, stdio: ["ignore", "ignore", "pipe"], ...Postgres.user })
      ),
      (child) => Effect.promise(async () => child.kill("SIGKILL") && (await once(child, "exit")))
    )
    yield* Postgres.logs(child, "PgBouncer", /process up/)
    return { port, url: server.url.replace(`:${server.port}/`, `:${port}/`) }
  })
