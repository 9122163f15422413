/**
 * One Redis server and one Cluster for all files of a run: the first test that asks starts them, and the run ends them.
 */
import * as Http from "node:http"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Effect, Exit, Scope } from "effect"
import { isInstalled } from "./programs.ts"

type Kind = "server" | "cluster"

/** In the folder of the run, which all its processes know. */
const socket = () => join(tmpdir(), "redis.sock")

/** Serves the ports of the servers to the processes of a run. Returns what ends them. */
export const share = (): (() => Promise<void>) => {
  const scope = Effect.runSync(Scope.make())
  const start = async (kind: Kind) => {
    const { cluster, freePort, start } = await import("./servers.ts")
    const servers =
      kind === "cluster"
        ? // A busy machine must not look like a dead server.
          Effect.map(cluster(60_000), ({ servers }) => servers)
        : Effect.map(Effect.flatMap(freePort, start), (server) => [server])
    return (await Effect.runPromise(Scope.provide(servers, scope))).map(({ port }) => port)
  }
  const started = new Map<string, Promise<ReadonlyArray<number>>>()
  const listener = Http.createServer(({ url = "" }, reply) => {
    const ports = started.get(url) ?? start(url === "/cluster" ? "cluster" : "server")
    started.set(url, ports)
    ports.then(
      (ports) => reply.end(JSON.stringify(ports)),
      () => reply.writeHead(500).end()
    )
  })
  listener.listen(socket())
  return async () => {
    listener.close()
    await Effect.runPromise(Scope.close(scope, Exit.void))
  }
}

/** The ports of the run's server, or of its Cluster. */
export const shared = (kind: Kind): Effect.Effect<ReadonlyArray<number>> =>
  Effect.promise(
    () =>
      new Promise((resolve, reject) => {
        // The runner's own process starts the servers, and a missing program would end it without a word.
        if (!isInstalled) throw new Error("this test needs Redis, and must be skipped unless `isInstalled` holds")
        Http.get({ socketPath: socket(), path: `/${kind}`, agent: false }, (reply) => {
          let text = ""
          reply.on("data", (chunk) => {
            text += chunk
          })
          reply.on("end", () => resolve(JSON.parse(text)))
        }).on("error", reject)
      })
  )
