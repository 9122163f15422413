/** Short runs of the checker in `lab/database`, in the modes that have the outbox. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Checker from "../lab/database/Checker.ts"
import { judge, type Verdict } from "../lab/database/judge.ts"
import * as Alarms from "../lab/fresh/alarms.ts"
import * as Redis from "../redis/programs.ts"
import * as Postgres from "../support/postgres.ts"
import { program } from "../support/program.ts"

const runUntil = (
  mode: string,
  cache: "nodes" | "redis",
  hasOutbox: boolean,
  isEnough: (verdict: Verdict) => boolean
) =>
  Effect.gen(function* () {
    const postgres = yield* Postgres.start()
    const worker = program("database-worker")
    const { verdict } = yield* Checker.start({
      postgres,
      cache,
      hasOutbox,
      isTracked: true,
      mode,
      seed: 1,
      processes: 1,
      worker
    })
    return yield* Effect.repeat(Effect.delay(verdict, 200), { until: isEnough })
  })

const hasMetAnOutage = ({ commits, hits, troubles }: Verdict) =>
  commits >= 50 &&
  hits >= 50 &&
  Object.keys(troubles).some((what) => what.includes("postponed until the cache answers"))

describe.skipIf(!Postgres.isInstalled)("with kills, outages, other programs' writes and a lagging replica", () => {
  for (const cache of ["nodes", "redis"] as const) {
    it.live.skipIf(cache === "redis" && !Redis.isInstalled)(`no old row outlives its note, on ${cache}`, () =>
      Effect.gen(function* () {
        const verdict = yield* runUntil("troubles", cache, true, hasMetAnOutage)
        // How late a record is applied depends on the machine's speed, so only the long runs judge that.
        expect(verdict).toMatchObject({ lost: 0, uncommitted: 0 })
      })
    )
  }

  it.live("old rows stay without the outbox", () =>
    Effect.gen(function* () {
      const { old } = yield* runUntil("troubles", "nodes", false, ({ commits, old }) => old > 0 || commits >= 5000)
      expect(old).toBeGreaterThan(0)
    })
  )
})

describe.skipIf(!Postgres.isInstalled)("with rules and no delete", () => {
  for (const [mode, cache] of [
    ["rules", "nodes"],
    ["rules", "redis"],
    ["pages", "nodes"]
  ] as const) {
    const where = mode === "pages" ? "of a page, after single statements and Drizzle" : `on ${cache}`
    it.live.skipIf(cache === "redis" && !Redis.isInstalled)(`no read is wrong, ${where}`, () =>
      Effect.gen(function* () {
        const verdict = yield* runUntil(mode, cache, true, ({ commits, hits }) => commits >= 100 && hits >= 100)
        expect(verdict).toMatchObject({ wrong: 0, late: 0 })
      })
    )
  }
})

describe.skipIf(!Postgres.isInstalled)("with a declared table", () => {
  for (const cache of ["nodes", "redis"] as const) {
    const test = it.live.skipIf(cache === "redis" && !Redis.isInstalled)
    test(`no read is wrong through deploys, on ${cache}`, () =>
      Effect.gen(function* () {
        const verdict = yield* runUntil("deploy", cache, true, ({ deploys, hits }) => deploys >= 2 && hits >= 100)
        expect(verdict).toMatchObject({ wrong: 0, late: 0 })
      }))

    test(`no read is wrong after writes through Outbox.driver, on ${cache}`, () =>
      Effect.gen(function* () {
        const verdict = yield* runUntil("drivers", cache, true, ({ commits, hits }) => commits >= 100 && hits >= 100)
        expect(verdict).toMatchObject({ wrong: 0, late: 0 })
      }))

    test(`no old row outlives its record in outages, on ${cache}`, () =>
      Effect.gen(function* () {
        expect(yield* runUntil("unawaited", cache, true, hasMetAnOutage)).toMatchObject({ lost: 0, uncommitted: 0 })
      }))
  }
})

it("the checker's judge grants no grace to a read that began after the record was gone", () => {
  const [first, second] = ["a", "b"].map((token, version) => ({ id: 0, version, token }))
  const reads = [150, 250].map((began) => ({ kind: "read", began, row: first! }) as const)
  const events = [{ kind: "ended", at: 100, token: "b" } as const, { kind: "drained", at: 200, token: "b" } as const]
  expect(judge([...events, ...reads], [first!, second!], 1000)).toMatchObject({ late: 1, lost: 1, wrong: 1 })
})

it.live.skipIf(!Postgres.isInstalled)("audits name a row whose invalidation was left out, and no other", () =>
  Effect.gen(function* () {
    const { verdict } = yield* Checker.start({
      postgres: yield* Postgres.start(),
      cache: "nodes",
      audit: "forgetful",
      isTracked: true,
      mode: "others",
      seed: 1,
      processes: 1,
      pace: 3,
      worker: program("database-worker")
    })
    const { audits } = yield* Effect.repeat(Effect.delay(verdict, 500), { until: ({ audits }) => audits.found > 0 })
    expect(audits.unfounded).toEqual([])
  })
)

it("the judge of alarms accepts none for another key, or after a later invalidation", () => {
  const changes = [
    { key: 1, at: 0, invalidation: "forgotten" },
    { key: 1, at: 10_000, invalidation: "sent" }
  ] as const
  const alarm = (key: number, at: number) => ({ key, at, text: "" })
  const unfounded = [alarm(2, 7000), alarm(1, 17_000)]
  expect(Alarms.judge([alarm(1, 7000), ...unfounded], changes)).toMatchObject({ found: 1, unfounded })
})
