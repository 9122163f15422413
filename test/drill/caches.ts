/** The cache servers of a drill. */
import { renameSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect, type Scope } from "effect"
import { threeNodes } from "../lab/fresh/nodeProcesses.ts"
import * as Servers from "../redis/servers.ts"

/** Running servers, with the variables by which the service finds them. */
export interface Cache {
  readonly env: Readonly<Record<string, string>>
}

/** Starts servers for a service that runs in `cwd`. `command` is the main file of the `ghostdb` command. */
export type Start<C extends Cache> = (cwd: string, command: string) => Effect.Effect<C, unknown, Scope.Scope>

export const redis = () =>
  Effect.gen(function* () {
    const server = yield* Servers.startDefault(yield* Servers.freePort)
    return { ...server, env: { REDIS_URL: Servers.urlOf(server) } }
  })

/** Nodes as for production. They have `--data`, since a node that comes back empty cannot have an old value. */
export const nodes = (cwd: string, command: string, ...limits: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const dataOf = (port: number) => join(cwd, `${port}`)
    const all = yield* threeNodes(command, (port) => ["--data", dataOf(port), ...limits])
    /** Writes a nodes file with so many of the nodes. */
    const list = (file: string, count: number) =>
      Effect.sync(() => {
        writeFileSync(join(cwd, "draft"), ["# ghostdb: replicas=500", ...all.addresses.slice(0, count), ""].join("\n"))
        renameSync(join(cwd, "draft"), join(cwd, file))
      })
    yield* list("gdb.conf", 3)
    return { ...all, dataOf, list, env: {} }
  })

export type Redis = Effect.Success<ReturnType<typeof redis>>
export type Nodes = Effect.Success<ReturnType<typeof nodes>>
