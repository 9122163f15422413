/** When a waiting writer's run looks again, and when it ends. The database gives prepared answers. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { catchUp, type Run } from "../../../src/outbox/apply/CatchUp.ts"
import type { WantedRecords } from "../../../src/outbox/apply/Search.ts"
import * as WriterWaits from "../../../src/outbox/apply/WriterWaits.ts"
import { setLimits } from "../timeLimits.ts"

const idle = { hasProgressed: false, hasPostponed: false, isContested: false, outage: undefined }
const nothing = { found: [], next: 20, exactVersion: "first", needsPerLane: false }

/** A lane with a record that another process has leased. */
const leased = (position = 10, age = 0) => ({ found: [{ lane: { rule: "a", isPostponed: false }, position, age }] })

/** What a look finds, or `"outdated"` for one that takes a record, and learns that the outbox has changed. */
type Answer = (Partial<Record<keyof typeof nothing, unknown>> & { settled?: Partial<typeof idle> }) | "outdated"

/** Runs a catch-up from the transaction 10 on. The looks after the given answers find nothing. */
const eventsOf = (answers: ReadonlyArray<Answer>, skipsUpdates = false) => {
  const [events, left]: [Array<string>, Array<Answer>] = [[], [...answers]]
  const run: Run = { since: 10 }
  let last: Answer = {}
  const take = ({ before = Infinity, includesEarlier, since }: WantedRecords) =>
    Effect.sync(() => {
      const isUnknown = events.length > 0 && run.unapplied === undefined
      events.push(`look ${includesEarlier ? "earlier" : since}..${before}${isUnknown ? ", all unapplied" : ""}`)
      last = left.shift() ?? { exactVersion: typeof last === "object" ? (last.exactVersion ?? "first") : "first" }
      return last === "outdated" ? { taken: [{ rule: "a" }] } : { taken: [], rest: { ...nothing, ...last } }
    })
  const event = <A>(text: string | false, result: A) =>
    Effect.sync(() => {
      if (text) events.push(text)
      return result
    })
  const settings = {
    lanes: { take, isBehind: () => false },
    batches: {
      applyTaken: ({ length }: ReadonlyArray<unknown>) =>
        event(length > 0 && "settle", { ...idle, ...Object(last).settled }),
      applyLaneBefore: (_: unknown, before: number) => event(`lane ..${before}`, { ...idle, hasProgressed: true })
    },
    requestRetry: event("retry", undefined),
    watch: { current: () => ({ ownerStatus: { unowned: [] } }) },
    skipsUpdates
  }
  return Effect.map(catchUp(settings as never, run, false), (reason) => (reason ? [...events, reason] : events))
}

const first = "look 10..Infinity"

const cases: Record<string, readonly [ReadonlyArray<Answer>, ReadonlyArray<string>]> = {
  "ends with a first look that leaves nothing": [[], [first]],
  "waits for a leased note, but for no later transaction": [
    [leased(), { ...leased(), next: 30 }],
    [first, "look 10..20", "look 10..20"]
  ],
  "works through the lanes up to its first look": [
    [
      { ...leased(), needsPerLane: true },
      { ...leased(), needsPerLane: true, next: 30 }
    ],
    [first, "lane ..20", "look 10..20", "lane ..20", "look 10..20"]
  ],
  "looks again for a note that it could not delete": [[{ settled: { isContested: true } }], [first, "look 10..20"]],
  "looks again for a note that it has postponed": [
    [{ settled: { hasPostponed: true } }],
    [first, "retry", "look 10..20"]
  ],
  "settles what an outdated look has taken, and looks again": [
    ["outdated"],
    [first, "settle", `${first}, all unapplied`]
  ],
  "starts over when the outbox has moved": [
    [leased(), { exactVersion: "moved" }],
    [first, "look 10..20", `${first}, all unapplied`]
  ],
  "starts over from 0 if its first look shows a failover": [[{ next: 5 }], [first, "look 0..Infinity, all unapplied"]],
  "starts over from 0 if a later look shows a failover": [
    [leased(), { next: 5 }],
    [first, "look 10..20", "look 0..Infinity, all unapplied"]
  ]
}

for (const [name, [answers, events]] of Object.entries(cases))
  it.live(`a run ${name}`, () => Effect.map(eventsOf(answers), (got) => expect(got).toEqual(events)))

it.live("a run for ignored columns leaves out the earlier records once they are many", () =>
  Effect.gen(function* () {
    expect(yield* eventsOf([leased()], true)).toEqual(["look earlier..Infinity", "look earlier..20"])
    expect(yield* eventsOf([{ ...leased(), needsPerLane: true }], true)).toEqual([
      "look earlier..Infinity",
      "look 10..20"
    ])
  })
)

it.live("a run gives up only if neither it nor another process makes progress", () =>
  Effect.gen(function* () {
    yield* setLimits({ progress: -1 })
    const own = { ...leased(), settled: { hasProgressed: true } }
    expect((yield* eventsOf([leased(10), leased(11), leased(12)])).at(-1)).toBe("look 10..20")
    expect((yield* eventsOf([own, own, own])).at(-1)).toBe("look 10..20")
    expect((yield* eventsOf([leased(), leased()])).at(-1)).toContain("no progress")
  })
)

it.live("a writer whose run fails after a failover hides the tables for the records of all transactions", () =>
  Effect.gen(function* () {
    const hidden: Array<unknown> = []
    const looks = [Effect.succeed({ taken: [], rest: { ...nothing, next: 5 } }), Effect.fail("no answer")]
    const { waitFrom } = yield* WriterWaits.make({
      lanes: { take: () => looks.shift() },
      batches: { applyTaken: () => Effect.succeed(idle) },
      requestRetry: Effect.void,
      watch: { current: () => ({ ownerStatus: { unowned: [] } }), check: Effect.void },
      health: { failed: () => Effect.void },
      stuck: { add: (...range: ReadonlyArray<unknown>) => hidden.push(...range) }
    } as never)
    const { onUnapplied, wait } = waitFrom(10)
    yield* wait
    onUnapplied!()
    expect(hidden).toEqual([{ since: 0, before: undefined }, undefined])
  })
)
