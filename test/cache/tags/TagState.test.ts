/** Random histories of one tag's version, against what each entry has recorded on the way. */
import { expect, it } from "vitest"
import * as TagState from "../../../src/cache/tags/TagState.ts"
import * as Random from "../../lab/simulation/Random.ts"
import { seeds } from "../../support/seeds.ts"

type Current = TagState.Version | TagState.Missing

const throughServer = (version: TagState.Version) =>
  TagState.fromJson(JSON.parse(JSON.stringify(TagState.toJson(version))))

it("an entry is valid until its version is replaced, stale from its first keepStale, and never valid again", () => {
  for (const seed of seeds(60)) {
    const random = Random.make(seed, "history")
    const entries: Array<{ record: string; loadedAt: number; verdict: TagState.Verdict; missed: number }> = []
    const share = random.pick([0.3, 0.9])
    let current: Current = TagState.missing()
    for (let step = 1; step <= 30; step++) {
      // The clocks of the processes differ by more than a step.
      const now = 1000 * step + random.int(-1500, 1500)
      const before: Current = current
      const event = random.chance(share) ? "keepStale" : random.pick(["expire", "lose"])
      const next: TagState.Version | undefined =
        event === "lose"
          ? undefined
          : (event === "expire" ? TagState.expired : TagState.keptStale)(before, now, now + 1)
      current = next === undefined ? TagState.missing() : throughServer(next)
      expect(next?.at ?? Infinity).toBeGreaterThan(before.at)
      for (const entry of entries) {
        entry.missed++
        if (event !== "keepStale") entry.verdict = "invalid"
        else if (entry.verdict === "valid") entry.verdict = current.at
      }
      if (random.chance(0.6)) {
        if (current._tag === "Missing") current = throughServer(TagState.firstVersion(current, now + 1))
        const record = TagState.recordOf(current, random.chance(0.5) ? entries.at(-1)?.record : undefined)
        entries.push({ record, loadedAt: current.at + 1, verdict: "valid", missed: 0 })
      }
      for (const { loadedAt, missed, record, verdict } of entries) {
        const got = TagState.compare(record, loadedAt, current)
        // A version forgets all but seven ends, and the first. An entry then counts as stale since its load.
        const allowed = typeof verdict === "number" && missed > 7 ? [verdict, Math.min(loadedAt, verdict)] : [verdict]
        if (!allowed.includes(got)) expect({ seed, step, got }).toEqual({ seed, step, got: verdict })
      }
      expect(current._tag === "Version" ? (current.ends?.length ?? 0) : 0).toBeLessThanOrEqual(8)
    }
  }
})

it("a tag whose version was not known ends its entry, whatever the version is", () => {
  const first = TagState.firstVersion(TagState.missing(), 9)
  const currents = [TagState.missing(), first, TagState.expired(first, 1, 9), TagState.keptStale(first, 1, 9)]
  for (const state of [undefined, TagState.unknown, TagState.missing()])
    for (const current of currents) expect(TagState.compare(TagState.recordOf(state), 5, current)).toBe("invalid")
})

it("each member of a stored version is read, or left out if it has another type", () => {
  const json = { at: 1, id: "a~b", until: 2, token: "c", ends: [["a", 1]], new: true }
  const { new: isProvisional, ...members } = json
  const version = { _tag: "Version", ...members, isProvisional }
  const read = (changes: object) => TagState.fromJson({ ...json, ...changes })
  expect(read({})).toEqual(version)
  expect(TagState.toJson(read({}) as TagState.Version, true)).toEqual({ ...json, put: true })
  for (const changes of [{ at: "1" }, { id: 1 }, { id: "" }]) expect(read(changes)).toEqual(TagState.missing())
  expect(read({ until: "2", token: 3, new: 1 })).toEqual({
    ...version,
    until: Infinity,
    token: undefined,
    isProvisional: false
  })
  for (const end of [null, [1, 1], ["a", "1"]])
    expect(read({ ends: [["a", 1], end] })).toEqual({ ...version, ends: undefined })
})
