/** The previous release's invalidations end the local values of the sources. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { counted, tagOf, watch } from "../near/local/todos.ts"
import { nearCacheOn } from "../near/processes.ts"
import { isInstalled } from "../redis/programs.ts"
import { inProcess } from "../support/clusters.ts"
import { poll } from "../support/until.ts"
import { load, nodesOf, previous, redis, sources } from "./releases.ts"

const release = await load(previous)

for (const [name, servers] of Object.entries({ "its nodes": nodesOf(release), Redis: redis })) {
  describe.skipIf(name === "Redis" && !isInstalled)(`the previous release on ${name}`, () => {
    it.effect("ends a local value by a flush and by an expiry", () =>
      Effect.gen(function* () {
        const { join } = yield* servers
        const [old, near] = [
          inProcess(yield* join(release)),
          yield* nearCacheOn(yield* join(sources), { consistent: true })
        ]
        yield* watch(near.db)
        const { read } = yield* counted(near.db)
        const { GhostDB } = release
        // A value that is served again without its shared entry is local.
        const twice = Effect.all([read(1), old(GhostDB.delete("todos:1")), read(1)])
        for (const end of [
          Effect.asVoid(GhostDB.flush),
          Effect.asVoid(GhostDB.flush),
          GhostDB.expireTags([tagOf(1)])
        ]) {
          const [before] = yield* poll(twice, ([first, , second]) => first === second)
          yield* old(end)
          expect(yield* read(1)).toBeGreaterThan(before)
        }
      })
    )
  })
}
