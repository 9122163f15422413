/** A short run of the checker in `lab/database`, in which processes of the last release take part. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Checker from "../lab/database/Checker.ts"
import * as Redis from "../redis/programs.ts"
import * as Postgres from "../support/postgres.ts"
import { program } from "../support/program.ts"

describe.skipIf(!Postgres.isInstalled || !Redis.isInstalled)("beside a process of the last release", () => {
  it.live("no read is wrong after writes through Outbox.driver", () =>
    Effect.gen(function* () {
      const settings = { mode: "neighbours", cache: "redis", isTracked: true, seed: 1, processes: 1 } as const
      const postgres = yield* Postgres.start()
      const { verdict } = yield* Checker.start({ ...settings, postgres, worker: program("database-worker") })
      const last = yield* Effect.repeat(Effect.delay(verdict, 200), {
        until: ({ commits, hits }) => commits >= 200 && hits >= 200
      })
      expect(last).toMatchObject({ wrong: 0, late: 0 })
    })
  )
})
