/** The servers that contenders connect to. */
import { writeFileSync } from "node:fs"
import { readdir, readFile } from "node:fs/promises"
import { userInfo } from "node:os"
import { join } from "node:path"
import { Effect, Schema, type Scope } from "effect"
import { replies, textOf } from "./load.ts"
import { type ProcessError, program, script } from "./processes.ts"

/** A server in its own process, which reports its CPU time. */
export interface Server {
  readonly port: number
  /** Its `host:port`. */
  readonly node: string
  /** User and system time since its start, in microseconds. */
  readonly cpu: Effect.Effect<number, ProcessError>
}

/** The CPU time of a process's threads, which Linux counts in nanoseconds. */
export const cpuOf = (id: number): Effect.Effect<number> =>
  Effect.promise(async () => {
    const threads = await readdir(`/proc/${id}/task`)
    const lines = await Promise.all(threads.map((thread) => readFile(`/proc/${id}/task/${thread}/schedstat`, "utf8")))
    return lines.reduce((sum, line) => sum + Number.parseInt(line, 10), 0) / 1000
  })

const Cpu = Schema.Struct({ user: Schema.Number, system: Schema.Number })

/** One server of a kind in `server.ts`. `bytes` is the size of the values in canned replies. */
export const one = (
  path: string,
  kind: "canned" | "smallest" | "standalone",
  bytes = 0
): Effect.Effect<Server, ProcessError, Scope.Scope> =>
  Effect.gen(function* () {
    const server = yield* script(path, [kind, String(bytes)])
    const [port] = Schema.decodeUnknownSync(Schema.Tuple([Schema.Number]))(yield* server.receive)
    return {
      port,
      node: `127.0.0.1:${port}`,
      cpu: Effect.flatMap(server.ask("cpu"), (answer) =>
        Effect.map(Effect.orDie(Schema.decodeUnknownEffect(Cpu)(answer)), ({ system, user }) => user + system)
      )
    }
  })

/** A server of another product. */
const other = (command: string, args: (port: number) => ReadonlyArray<string>) =>
  Effect.map(program(command, args), ({ id, port }): Server => ({ port, node: `127.0.0.1:${port}`, cpu: cpuOf(id) }))

const redisArgs = (port: number) => ["--port", String(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]

/** A Redis that keeps nothing on disk. */
export const redis = other("redis-server", redisArgs)

export const memcached = other("memcached", (port) => [
  ...["-p", String(port), "-l", "127.0.0.1", "-U", "0", "-m", "512", "-u", userInfo().username]
])

/**
 * nginx, which writes each reply separately, as real servers do. It is a single process, so that ending it ends all of
 * it.
 */
export const nginx = (directory: string, bytes: number): Effect.Effect<Server, ProcessError, Scope.Scope> =>
  other("nginx", (port) => {
    const file = join(directory, "nginx.conf")
    writeFileSync(file, nginxConfiguration(directory, port, bytes))
    return ["-e", "stderr", "-p", directory, "-c", file]
  })

const nginxConfiguration = (directory: string, port: number, bytes: number): string => {
  // nginx limits the length of a parameter, so that long values are built from a variable.
  const unit = 1024
  const value = "$unit".repeat(Math.floor(bytes / unit)) + textOf(bytes % unit)
  const location = (path: string, reply: string) => `location = /${path} { return 200 '${reply}'; }`
  const get = replies.get(0).replace(`"Value":""`, `"Value":"${value}"`)
  const server = `server {
      listen 127.0.0.1:${port};
      set $unit "${textOf(unit)}";
      ${location("get", get)}
      ${location("put", replies.put)}
      ${location("ping", replies.ping)}
    }`
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((of) => `${of}_temp_path ${directory};`)
  return `
    daemon off; master_process off; pid ${join(directory, "nginx.pid")}; error_log stderr crit;
    events { worker_connections 4096; }
    http {
      access_log off; server_tokens off; default_type "application/json; charset=UTF-8"; client_max_body_size 8m;
      keepalive_timeout 1h; keepalive_requests 4000000000;
      ${temporary.join(" ")}
      ${server}
    }`
}
