/** A process that runs one kind of command on all its keys whenever it is told to, and answers with the CPU time. */
import { Effect, type Layer, ManagedRuntime, Schema } from "effect"
import { GhostDB, GhostDBLive } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import type { Cache } from "./user.js"

const cache: Cache = JSON.parse(process.argv[2] ?? "")
const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const
const layer: Layer.Layer<GhostDB, unknown> =
  "nodes" in cache
    ? GhostDBLive(cache.nodes, { replicas: 40, ...patient })
    : Redis.layer({ ...cache.redis, ...patient })
const runtime = ManagedRuntime.make(layer)

const store = GhostDB.forSchema(Schema.String, { prefix: `${process.pid}:`, ttl: "10 minutes", expiry: "exact" })
const value = "x".repeat(100)
const keys = Array.from({ length: 5000 }, (_, key) => `${key}`)

const steps = {
  put: (key: string) => store.put(key, value),
  hit: (key: string) => store.getOrElse(key, Effect.dieMessage(`${key} is missing`)),
  delete: (key: string) => store.delete(key),
  miss: (key: string) => store.getOrElse(key, Effect.succeed(value))
}

export type Step = keyof typeof steps

process.on("message", async (step: Step) => {
  const run: (key: string) => Effect.Effect<unknown, unknown, GhostDB> = steps[step]
  const before = process.cpuUsage()
  await runtime.runPromise(Effect.forEach(keys, run, { concurrency: 64, discard: true }))
  const { system, user } = process.cpuUsage(before)
  process.send?.((user + system) / keys.length)
})
process.on("disconnect", () => process.exit())
