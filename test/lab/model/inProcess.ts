/** The cache of a program that has no server. */
import { Context, Effect, Layer } from "effect"
import { maxRequestBytesOf, type ServerPlan } from "./Program.ts"
import type { Cache } from "./Servers.ts"

export const inProcess = (server: ServerPlan): Cache => ({
  client: ({ GhostDB, GhostDBMemory, GhostDBOff }) => {
    const layer = server.kind === "off" ? GhostDBOff : GhostDBMemory({ maxBytes: 2 * maxRequestBytesOf(server) })
    return Effect.map(Layer.build(layer), (context) => Context.get(context, GhostDB))
  },
  invalidations: ({ Invalidations }) => Invalidations.throughNodes
})
