/**
 * Runs six stores that miss for six reasons, and reports them until Ctrl-C, for a look at `ghostdb stores` and `ui`:
 * `node --conditions=ghostdb-source test/cli/sixStores.ts [REDIS_URL | HOST:PORT,…]`. Without an argument, it starts three nodes. It prints
 * both commands with their options.
 */
import process from "node:process"
import { Console, Effect, Layer, References } from "effect"
import { NodeServer, Stats } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { clientOf } from "../support/clients.ts"
import { sixStores, traffic } from "./causes.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const onNodes = (servers: ReadonlyArray<{ readonly address: string }>) => ({
  client: clientOf(servers, patient),
  options: `--nodes ${servers.map(({ address }) => address).join(",")}`
})

const onRedis = (url: string) => {
  const prefix = `six-${process.pid}:`
  return { client: Redis.layer({ ...patient, url, prefix }), options: `--store ${url} --prefix ${prefix}` }
}

const on = (target: string) =>
  /^rediss?:/.test(target) ? onRedis(target) : onNodes(target.split(",").map((address) => ({ address })))

const main = Effect.gen(function* () {
  const [target] = process.argv.slice(2)
  const { client, options } = target === undefined ? onNodes(yield* NodeServer.cluster({ nodes: 3 })) : on(target)
  const context = yield* Layer.build(client)
  yield* Effect.provide(traffic(sixStores, 76), context)
  yield* Effect.provide(Layer.build(Stats.layer({ interval: "1 second" })), context)
  yield* Console.log(`ghostdb stores ${options}\nghostdb ui ${options}`)
  return yield* Effect.never
})

// The warnings would give the reasons away.
await main.pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "None"), Effect.runPromise)
