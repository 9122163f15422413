/** The receipts and the times of writes that 0.13.0 keeps on Redis, which both releases use during a deploy. */
import { gunzipSync } from "node:zlib"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { idempotent } from "../../src/redis/commands/Receipts.ts"
import { Script } from "../../src/redis/connection/LeaseScripts.ts"
import { isInstalled } from "../redis/programs.ts"
import { freePort, start } from "../redis/servers.ts"
import { fixture } from "./places.ts"

/**
 * The sender `old` has put "first" under `a` and `b` at the time `at`, as the write 7 of lane 1 and the write 3 of
 * lane 11. A flush has begun two seconds before. The values of `keys` are compressed, and in Base64.
 */
const { at, keys }: { at: number; keys: Record<string, string> } = JSON.parse(fixture("0.13.0-57e61cf/receipts.json"))

const set = idempotent(new Script("redis.call('SET', KEYS[1], ARGV[1]) return 1"))

it.live.skipIf(!isInstalled)(
  "a write applies unless it is a retry, or a recorded write or flush has overtaken it",
  () =>
    Effect.gen(function* () {
      const { client } = yield* Effect.flatMap(freePort, start)
      const applies = async (key: string, sender: string, lane: number, serial: number, sentAt: number) => {
        await client.flushall()
        for (const [name, bytes] of Object.entries(keys))
          await client.set(name, gunzipSync(Buffer.from(bytes, "base64")))
        const idempotencyKey = `${sender} ${lane} ${serial} ${sentAt} 1000 write`
        await client.eval(set.text, 1, key, "second", "", `\u0001receipts:${sender}:0`, idempotencyKey)
        return (await client.get(key)) === "second"
      }
      yield* Effect.promise(async () => {
        assert.isFalse(await applies("a", "old", 1, 7, at), "a retry")
        assert.isFalse(await applies("b", "old", 11, 3, at), "a retry in another lane")
        assert.isTrue(await applies("a", "old", 1, 8, at), "the lane's next write")
        assert.isFalse(await applies("a", "new", 1, 1, at - 1), "sent before the key's last write")
        assert.isTrue(await applies("c", "new", 1, 1, at - 1), "sent then for another key")
        assert.isFalse(await applies("c", "new", 1, 1, at - 2001), "sent before the flush")
      })
    }).pipe(Effect.scoped)
)
