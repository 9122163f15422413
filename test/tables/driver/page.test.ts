/** The program of the outbox's set-up with a driver runs as pasted, on real servers. */
import { execFile } from "node:child_process"
import { readFileSync, writeFileSync } from "node:fs"
import { pathToFileURL } from "node:url"
import { promisify } from "node:util"
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { snippets } from "../../docs/snippets.ts"
import { serverLayer } from "../../outbox/support.ts"
import * as Redis from "../../redis/programs.ts"
import * as RedisServers from "../../redis/servers.ts"
import * as Postgres from "../../support/postgres.ts"
import { program } from "../../support/program.ts"
import { database, exec, pgClient, promised } from "./support.ts"

const page = "examples/guide/outbox.md"

const [drizzle] = snippets
  .readme()
  .flatMap(({ source }, at) => (source.startsWith(page) ? [program(`document-${at}`)] : []))

/** Prepares the servers as the page says, and gives a way to call a program's export in a process of its own. */
const prepare = Effect.gen(function* () {
  const text = readFileSync(page, "utf8")
  const DATABASE_URL = yield* database
  const client = yield* pgClient(DATABASE_URL)
  yield* promised(() => exec(client, /psql .*? -c '(.*?)'/s.exec(text)![1]!))
  const { port } = yield* RedisServers.start(yield* RedisServers.freePort)
  const env = { ...process.env, FORCE_COLOR: "0", DATABASE_URL, REDIS_URL: `redis://127.0.0.1:${port}` }
  const call = (file: string, name: string) =>
    Effect.tryPromise({
      try: async () => {
        const code = `import(${JSON.stringify(pathToFileURL(file))}).then((module) => module.${name}())`
        const { stdout } = await promisify(execFile)(process.execPath, ["-e", code], { env, timeout: 110_000 })
        // A busy machine can delay a poll.
        return stdout.replace(/^.*invalidation for .* is late.*\n/gm, "")
      },
      catch: String
    })
  return { text, call }
})

describe.skipIf(!Postgres.isInstalled || !Redis.isInstalled)("the outbox's set-up with a driver", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("prints what it says with Drizzle, and its test fails without a declaration", () =>
      Effect.gen(function* () {
        const { call, text } = yield* prepare
        assert.strictEqual(yield* call(drizzle!, "main"), /^\$ node .*?\n(.*?)^```/ms.exec(text)![1])
        assert.strictEqual(yield* call(drizzle!, "test"), "")
        const forgetful = drizzle!.replace(/\.js$/, "-forgetful.js")
        writeFileSync(forgetful, readFileSync(drizzle!, "utf8").replace(/yield\* .*reads\(userRows.*/, ""))
        assert.match(yield* Effect.flip(call(forgetful, "test")), /reads the table users without declaring/)
      }).pipe(Effect.scoped)
    )
  })
})
