/** Throw-away PostgreSQL servers on loopback. A test that needs one is skipped unless `isInstalled` holds. */
import { type ChildProcessByStdio, execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { chownSync, existsSync, mkdtempSync, readdirSync, realpathSync, renameSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { delimiter, dirname, join } from "node:path"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import { promisify } from "node:util"
import { Effect, type Scope } from "effect"
import { freePort } from "./ports.ts"

/** Debian keeps the server's programs off the PATH, in a folder for each version. The newest comes first. */
const debian = "/usr/lib/postgresql"
const ofDebian = (existsSync(debian) ? readdirSync(debian) : [])
  .sort((one, other) => Number(other) - Number(one))
  .map((version) => join(debian, version, "bin"))

const onPath = (process.env.PATH ?? "").split(delimiter)

/**
 * The folder of the server's programs. Debian's folders count only if its wrapper `pg_ctlcluster` is on the PATH, so that a
 * PATH with nothing but Node.js hides PostgreSQL as it hides Redis.
 */
const programs = [...onPath, ...(onPath.some((folder) => existsSync(join(folder, "pg_ctlcluster"))) ? ofDebian : [])]
  .map((folder) => join(folder, "initdb"))
  .filter((file) => existsSync(file))
  .map((file) => dirname(realpathSync(file)))
  .find((folder) => ["postgres", "pg_basebackup"].every((program) => existsSync(join(folder, program))))

/** Whether the machine has PostgreSQL's server. */
export const isInstalled = programs !== undefined

/** PostgreSQL refuses to run as root, so root runs it as `nobody`. */
export const user = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined

const pathOf = (program: string) => join(programs ?? "", program)

const run = (cwd: string, program: string, ...args: ReadonlyArray<string>) =>
  Effect.promise(() => promisify(execFile)(pathOf(program), args, { cwd, ...user }))

/** Runs a client such as `pg_dump`, and gives its output. */
export const client = (program: string, ...args: ReadonlyArray<string>): Effect.Effect<string> =>
  Effect.promise(async () => (await promisify(execFile)(pathOf(program), args)).stdout)

/** A folder that {@link user} owns, until the scope closes. */
export const temporaryFolder = Effect.acquireRelease(
  Effect.sync(() => {
    const folder = mkdtempSync(join(tmpdir(), "postgres-"))
    if (user !== undefined) chownSync(folder, user.uid, user.gid)
    return folder
  }),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
)

/** A running server. Its user `postgres` needs no password. */
export interface Server {
  readonly port: number
  readonly url: string
}

/** Waits until a server has logged a line. If it ends before, that is a defect which shows its log. */
export const logs = (
  child: ChildProcessByStdio<null, null, Readable>,
  name: string,
  line: RegExp
): Effect.Effect<void> =>
  Effect.callback<void>((resume) => {
    let log = ""
    const read = (chunk: Buffer) => {
      log += chunk
      if (!line.test(log)) return
      child.stderr.off("data", read).resume()
      resume(Effect.void)
    }
    child.stderr.on("data", read)
    child.once("close", () => resume(Effect.die(new Error(`${name} has ended: ${log}`))))
  })

/**
 * Serves the folder `data` until the scope closes. SIGQUIT is the immediate shutdown, which also ends the server's own
 * children, and SIGINT is the clean one.
 */
export const serve = (
  cwd: string,
  settings: Readonly<Record<string, string>>,
  signal: "SIGQUIT" | "SIGINT" = "SIGQUIT",
  onLog?: (line: string) => void
): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.gen(function* () {
    const port = Number(settings.port ?? (yield* freePort))
    const all = { port, listen_addresses: "127.0.0.1", unix_socket_directories: "", fsync: "off", ...settings }
    const args = ["-D", "data", ...Object.entries(all).flatMap(([name, value]) => ["-c", `${name}=${value}`])]
    const child = yield* Effect.acquireRelease(
      Effect.sync(() => spawn(pathOf("postgres"), args, { cwd, stdio: ["ignore", "ignore", "pipe"], ...user })),
      (child) => Effect.promise(async () => child.kill(signal) && (await once(child, "exit")))
    )
    if (onLog !== undefined) createInterface(child.stderr).on("line", onLog)
    yield* logs(child, "PostgreSQL", /ready to accept (read.only )?connections/)
    return { port, url: `postgres://postgres@127.0.0.1:${port}/postgres` }
  })

/** A folder whose `data` is an empty database, until the scope closes. */
export const initialized: Effect.Effect<string, never, Scope.Scope> = Effect.tap(temporaryFolder, (folder) =>
  run(folder, "initdb", "-D", "data", "-U", "postgres", "--auth=trust", "--no-sync", "--no-locale", "-EUTF8")
)

/** Starts a server with an empty database, which ends with the scope. `settings` are those of postgresql.conf. */
export const start = (settings: Readonly<Record<string, string>> = {}): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.flatMap(initialized, (folder) => serve(folder, settings))

/**
 * As {@link initialized}, but copies a database that the run's first caller has made, because `initdb` takes a second of
 * CPU time. All copies have one system identifier, so a test that tells two clusters apart starts the other by `start`.
 */
export const copied: Effect.Effect<string, never, Scope.Scope> = Effect.gen(function* () {
  const original = join(tmpdir(), "postgres-original")
  if (!existsSync(original)) {
    const made = yield* initialized
    // The renaming fails if another process was first.
    yield* Effect.ignore(Effect.try(() => renameSync(made, original)))
  }
  const folder = yield* temporaryFolder
  yield* Effect.promise(() => promisify(execFile)("cp", ["-Rp", join(original, "data"), folder], { ...user }))
  return folder
})

/** As {@link start}, but on a database that is {@link copied}. */
export const startCopy = (settings: Readonly<Record<string, string>>): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.flatMap(copied, (folder) => serve(folder, settings))

/** Starts a streaming replica that applies each commit `lag` milliseconds late. */
export const replicaOf = (primary: Server, lag = 0): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.gen(function* () {
    const folder = yield* temporaryFolder
    const how = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
    yield* run(folder, "pg_basebackup", "-D", "data", "-d", primary.url, ...how)
    return yield* serve(folder, { recovery_min_apply_delay: `${lag}ms` })
  })
