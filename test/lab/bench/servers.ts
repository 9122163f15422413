/** The servers that contenders connect to. */
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises"
import { homedir, userInfo } from "node:os"
import { join } from "node:path"
import { Effect, Schema, type Scope } from "effect"
import { fill, personBytes, replies, textOf } from "./load.js"
import { freePorts, type ProcessError, program, programOn, script } from "./processes.js"

/** GhostDB nodes, each with values of one size. */
export interface Nodes {
  /** Returns `count` nodes with values of that size, as `host:port`. */
  readonly take: (bytes: number, count: number) => ReadonlyArray<string>
}

/** The size of each node's values. */
const sizes: ReadonlyArray<number> = [40, 40, 40, 40, 40, 10 * 1024, 100 * 1024, personBytes]

const nodesOf = (ports: ReadonlyArray<number>): Nodes => ({
  take: (bytes, count) => ports.flatMap((port, i) => (sizes[i] === bytes ? [`127.0.0.1:${port}`] : [])).slice(0, count)
})

const Ports = Schema.Array(Schema.Number)

const portsOf = (path: string, kind: string, sizes: ReadonlyArray<number>) =>
  Effect.gen(function* () {
    const server = yield* script(path, [kind, ...sizes.map(String)])
    return { server, ports: yield* Effect.orDie(Schema.decodeUnknown(Ports)(yield* server.receive)) }
  })

/**
 * nginx, which writes each reply separately, as real servers do. It is a single process, so that ending it ends all of
 * it.
 */
export const nginx = (directory: string): Effect.Effect<Nodes, ProcessError, Scope.Scope> =>
  Effect.map(
    program("nginx", sizes.length, (ports) =>
      Effect.promise(async () => {
        const file = join(directory, "nginx.conf")
        await writeFile(file, nginxConfiguration(directory, ports))
        return ["-e", "stderr", "-p", directory, "-c", file]
      })
    ),
    nodesOf
  )

const nginxConfiguration = (directory: string, ports: ReadonlyArray<number>): string => {
  // nginx limits the length of a parameter, so that long values are built from a variable.
  const unit = 1024
  const value = (bytes: number) => "$unit".repeat(Math.floor(bytes / unit)) + textOf(bytes % unit)
  const location = (path: string, reply: string) => `location = /${path} { return 200 '${reply}'; }`
  const servers = ports.map((port, i) => {
    const get = replies.get(0).replace(`"Value":""`, `"Value":"${value(sizes[i] ?? 0)}"`)
    return `server {
      listen 127.0.0.1:${port};
      set $unit "${textOf(unit)}";
      ${location("get", get)}
      ${location("put", replies.put)}
      ${location("ping", replies.ping)}
    }`
  })
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((of) => `${of}_temp_path ${directory};`)
  return `
    daemon off; master_process off; pid ${join(directory, "nginx.pid")}; error_log stderr crit;
    events { worker_connections 4096; }
    http {
      access_log off; server_tokens off; default_type "application/json; charset=UTF-8"; client_max_body_size 8m;
      keepalive_timeout 1h; keepalive_requests 4000000000;
      ${temporary.join(" ")}
      ${servers.join("\n")}
    }`
}

/** Canned replies from a minimal socket server, which answers many requests in one write: faster than any client. */
export const canned = (path: string): Effect.Effect<Nodes, ProcessError, Scope.Scope> =>
  Effect.map(portsOf(path, "canned", sizes), ({ ports }) => nodesOf(ports))

/** A server in its own process, which reports its CPU time. */
export interface Server {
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

/**
 * A real server of version 2. Its port is fixed, and it keeps files in the user's home, so that it gets another home.
 */
export const v2 = (binary: string, directory: string): Effect.Effect<Nodes & Server, ProcessError, Scope.Scope> =>
  Effect.gen(function* () {
    const home = join(directory, "v2")
    yield* Effect.promise(() => mkdir(join(home, ".config", "ghostdb"), { recursive: true }))
    const script = `mount --bind "$0" "${homedir()}" && cd "$0" && exec "$1"`
    const id = yield* programOn("unshare", [7991], ["--mount", "sh", "-c", script, home, binary])
    const node = "127.0.0.1:7991"
    yield* Effect.promise(() => fill(node))
    return { take: () => [node], node, cpu: cpuOf(id) }
  })

const Cpu = Schema.Struct({ user: Schema.Number, system: Schema.Number })

/**
 * One server of a kind in `server.ts`. Whoever fills it is another process: a server would be slower for having been a
 * client.
 */
export const one = (
  path: string,
  kind: "canned" | "embedded" | "http" | "silent" | "smallest" | "standalone"
): Effect.Effect<Server, ProcessError, Scope.Scope> =>
  Effect.gen(function* () {
    const { ports, server } = yield* portsOf(path, kind, [40])
    const node = `127.0.0.1:${ports[0]}`
    if (kind !== "silent") yield* Effect.promise(() => fill(node))
    return {
      node,
      cpu: Effect.flatMap(server.ask("cpu"), (answer) =>
        Effect.map(Effect.orDie(Schema.decodeUnknown(Cpu)(answer)), ({ system, user }) => user + system)
      )
    }
  })

const single = (command: string, args: (port: number) => ReadonlyArray<string>) =>
  Effect.map(
    program(command, 1, ([port = 0]) => Effect.succeed(args(port))),
    ([port = 0]) => port
  )

const redisArgs = (port: number) => ["--port", String(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]

/** Starts a Redis that keeps nothing on disk. Returns its port. */
export const redis = single("redis-server", redisArgs)

/** A Redis whose CPU time is known. */
export const redisServer: Effect.Effect<Server & { readonly port: number }, ProcessError, Scope.Scope> = Effect.gen(
  function* () {
    const [port = 0] = yield* freePorts(1)
    return { port, node: `127.0.0.1:${port}`, cpu: cpuOf(yield* programOn("redis-server", [port], redisArgs(port))) }
  }
).pipe(Effect.retry({ times: 2 }))

/** Starts a memcached. Returns its port. */
export const memcached = single("memcached", (port) => [
  ...["-p", String(port), "-l", "127.0.0.1", "-U", "0", "-m", "512", "-u", userInfo().username]
])
