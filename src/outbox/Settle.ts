/** Applies one batch of taken notes, and removes, postpones or sets aside each of them. */
import * as Effect from "effect/Effect"
import type { NoMoreServers } from "../model/GhostDBError.js"
import { quoted } from "../model/shown.js"
import { apply, type Target } from "./Apply.js"
import type { Health } from "./Health.js"
import type { Kept, Note, Notes, Taken } from "./Notes.js"
import type * as Replicas from "./Replicas.js"
import type { Query } from "./Session.js"

/**
 * Whether to apply a note now. A note that has been applied is applied again only when a further replica has got it,
 * and when it waits for nothing any more. More would only cost loads.
 */
const isWanted = ({ isEarly, replicas: before }: Taken, now: string) =>
  before === null ||
  (!isEarly && !now.includes("0")) ||
  [...now].some((digit, at) => digit === "1" && before[at] !== "1")

/** The digits of the replicas that have the note, or had it when it was applied before. */
const merged = ({ replicas: before }: Note, now: string) =>
  [...now].map((digit, at) => (before?.[at] === "1" ? "1" : digit)).join("")

export interface Settled {
  /** Whether any note has got further. */
  readonly hasProgressed: boolean
  /** Whether any note stays to be applied again. */
  readonly hasPostponed: boolean
  readonly outage: NoMoreServers | undefined
}

export const settle = (
  { ask, health, notes }: { readonly notes: Notes; readonly ask: Replicas.Ask; readonly health: Health },
  target: Target,
  taken: ReadonlyArray<Taken>,
  isUrgent: boolean
): Query<Settled> =>
  Effect.gen(function* () {
    const { name } = target.rule
    const present = yield* ask(taken, isUrgent)
    const wanted = new Set(taken.filter((note) => isWanted(note, present(note))))
    const { outage, rejected, waiting } = yield* apply(
      target,
      [...wanted].flatMap(({ rows }) => rows)
    )

    const done: Array<Note> = []
    const kept: Array<Kept> = []
    const counts = { applied: 0, postponed: 0, rejected: 0 }
    let hasProgressed = false
    for (const note of taken) {
      const isFinal = wanted.has(note) && !note.isEarly && !merged(note, present(note)).includes("0")
      const isApplied = wanted.has(note) && !note.rows.some((row) => waiting.has(row))
      const left = isFinal ? note.rows.filter((row) => waiting.has(row) || rejected.has(row)) : note.rows
      const error = isFinal && isApplied ? rejected.get(left[0] ?? "") : undefined
      hasProgressed ||= isApplied
      counts.applied += note.rows.length - left.length
      counts[error === undefined ? "postponed" : "rejected"] += left.length
      if (left.length === 0) done.push(note)
      else {
        const rows = left.length < note.rows.length ? left : undefined
        const replicas = isApplied && error === undefined ? merged(note, present(note)) : note.replicas
        kept.push({ id: note.id, noted: note.noted, rows, replicas, error })
      }
    }
    if (done.length > 0) yield* notes.remove(done)
    if (kept.length > 0) yield* notes.keep(kept)

    if (outage !== undefined) yield* health.warn("notes wait for the cache", outage.message)
    const [reason] = rejected.values()
    if (reason !== undefined) {
      yield* health.warn(`the rule ${quoted(name)} cannot apply some notes, which are set aside`, reason)
    }
    for (const outcome of ["applied", "postponed", "rejected"] as const) {
      yield* health.count(name, outcome, counts[outcome])
    }
    return { hasProgressed, hasPostponed: counts.postponed > 0, outage }
  })
