/**
 * The marks of Redis's restarts from a snapshot are a stored format. With other keys or values, the processes of two
 * releases would each invalidate the declared tables for one restart.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { isolated, run, serverLayer } from "../outbox/support.ts"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { migration, schemas, startProcess } from "./declaredTables.ts"
import { codeSince, sources } from "./releases.ts"

const programs = [...(await codeSince("0.9.0-793bfd2")), { name: "the sources", release: sources }]

/** The tags that end the keys of the marks, one for each table. */
const tags = ["outbox-table:orgs", "outbox-table:sales%3Aeu:lines%2F%C3%A9", "outbox-table:todos"]

describe.skipIf(!Postgres.isInstalled || !isInstalled)("with PostgreSQL and Redis", () =>
  layer(serverLayer, { excludeTestServices: true })("a restart from a snapshot", (it) => {
    it.effect.each(programs)("gets the marks that are on record from $name", ({ release }) =>
      Effect.gen(function* () {
        yield* run(...schemas.plain, migration(release))
        const first = yield* Servers.start(yield* Servers.freePort)
        const { fill } = yield* startProcess(release, Servers.urlOf(first))
        yield* Effect.all([fill("reader"), Servers.save(first), Servers.kill(first)])
        const { client } = yield* Servers.restart(first)
        yield* fill("reader")
        const [, id] = /^run_id:(\w+)/m.exec(yield* Effect.promise(() => client.info())) ?? []
        const stored = Effect.promise(() => client.keys("*outbox:restart/*"))
        const keys = yield* poll(stored, ({ length }) => length >= tags.length)
        assert.deepEqual(
          keys.toSorted(),
          tags.map((tag) => `ghostdb:\u0001outbox:restart/${id}/${tag}`)
        )
        for (const key of keys) assert.equal(yield* Effect.promise(() => client.get(key)), `"${id}"`)
      }).pipe(isolated())
    )
  })
)
