/** Redis is given to the client of nodes. */
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB, GhostDBLive } from "effect-ghostdb"
import { isInstalled } from "./programs.ts"
import { folder, freePort, start } from "./servers.ts"

const fileOf = (line: string) =>
  Effect.map(folder, (dir) => {
    const file = join(dir, "gdb.conf")
    writeFileSync(file, `${line}\n`)
    return file
  })

it.live("its URL names the remedy, and never its password, in place of a nodes file and in one", () =>
  Effect.gen(function* () {
    for (const scheme of ["redis", "rediss", "valkey", "REDIS"]) {
      const url = `${scheme}://shop:s3cret@127.0.0.1:1`
      for (const source of [url, `"${url}"`, yield* fileOf(url), yield* fileOf(`${url}, ${url}`)]) {
        const { message } = yield* Effect.flip(Effect.provide(Effect.void, GhostDBLive(source)))
        expect(message).toContain("Redis.layer")
        expect(message).not.toContain("s3cret")
      }
    }
  })
)

it.live.skipIf(!isInstalled)("its address in a nodes file names the remedy in each failure", () =>
  Effect.gen(function* () {
    const file = yield* fileOf(`127.0.0.1:${(yield* start(yield* freePort)).port}`)
    const failures = Effect.replicateEffect(Effect.flip(GhostDB.get("k")), 3)
    const layer = GhostDBLive(file, { attemptTimeout: "1 minute", deadline: "5 minutes" })
    for (const { message } of yield* Effect.provide(failures, layer)) expect(message).toContain("Redis.layer")
  })
)
