/** Short runs of the checker in `lab/database`. They end after a number of reads and commits, however long that takes. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Checker from "../../lab/database/Checker.ts"
import { judge, type Verdict } from "../../lab/database/judge.ts"
import * as Redis from "../../redis/programs.ts"
import * as Postgres from "../../support/postgres.ts"
import { program } from "../../support/program.ts"

type Run = Pick<Checker.Settings, "postgres" | "cache" | "isTracked">

const runUntil = (run: Run, isEnough: (verdict: Verdict) => boolean) =>
  Checker.start({ ...run, mode: "mixed", seed: 1, processes: 2, worker: program("database-worker") }).pipe(
    Effect.flatMap(({ verdict }) => Effect.repeat(Effect.delay(verdict, 100), { until: isEnough })),
    Effect.scoped
  )

const check = (cache: Run["cache"]) =>
  Effect.gen(function* () {
    const postgres = yield* Postgres.start()
    // A cache that stored nothing would also be right, so the run needs hits.
    const tracked = yield* runUntil(
      { postgres, cache, isTracked: true },
      ({ commits, hits }) => commits >= 40 && hits >= 100
    )
    expect(tracked).toMatchObject({ wrong: 0 })
  })

describe.skipIf(!Postgres.isInstalled)(
  "two processes with transactions of all kinds read no wrong row with track",
  () => {
    it.live("on nodes", () => check("nodes"))
    it.live.skipIf(!Redis.isInstalled)("on Redis", () => check("redis"))
  }
)

describe("the checker's judge", () => {
  const [first, second, third] = ["a", "b", "c"].map((token, version) => ({ id: 0, version, token }))
  const committed = [first!, second!, third!]
  const ended = { kind: "ended", at: 100, token: "c" } as const

  it("finds a read that began after a later write was over", () => {
    const reads = committed.flatMap((row) => [99, 101].map((began) => ({ kind: "read", began, row }) as const))
    expect(judge([...reads, ended], committed)).toMatchObject({ reads: 6, old: 2, wrong: 2 })
  })

  it("counts an old read within the grace as late", () => {
    const reads = [150, 250].map((began) => ({ kind: "read", began, row: first! }) as const)
    expect(judge([ended, ...reads], committed, 100)).toMatchObject({ late: 1, old: 1, latest: 150 })
  })

  it("finds a row that was never committed, and ignores the end of its write", () => {
    const reads = [first!, third!].map((row) => ({ kind: "read", began: 200, row }) as const)
    expect(judge([ended, ...reads], [first!])).toMatchObject({ uncommitted: 1, wrong: 1 })
  })
})
