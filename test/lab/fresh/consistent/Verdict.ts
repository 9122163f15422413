/** Counts the reads of each kind of reader in each phase of a run, and judges them. */
import type { Kind, OldRead, Report } from "./reader.ts"

/** A time of a run. Phases with the same name are counted as one. */
export interface Phase {
  readonly name: string
  readonly from: number
  readonly until: number
  /** It is set for a failover. Until this time, V20, V25 and V29 excuse an old read, also one without a near cache. */
  readonly excusesUntil?: number
}

/** The failovers of a run prove little unless consistent near caches answer so many keys from memory during them. */
const neededInFailovers = 1000

/** How many old reads are told. */
const shown = 20

const titles = { consistent: "consistent", ordinary: "ordinary (the control)", none: "no near cache" }

const sum = (numbers: ReadonlyArray<number>) => numbers.reduce((a, b) => a + b, 0)

const counted = (old: ReadonlyArray<OldRead>) =>
  old.length === 0 ? "0" : `${old.length} (by up to ${Math.ceil(Math.max(...old.map(({ age }) => age)))} ms)`

export class Verdict {
  readonly phases: Array<Phase> = []
  readonly reports: Record<Kind, Array<Report>> = { consistent: [], ordinary: [], none: [] }

  /** What readers of a kind have seen in these phases, or else in the whole run. */
  private tally(kind: Kind, phases?: ReadonlyArray<Phase>) {
    const isIn = (at: number) => phases?.some(({ from, until }) => from <= at && at < until) ?? true
    // The control's reads are old by V7, whatever the servers do.
    const isExcused = ({ at }: OldRead) =>
      kind !== "ordinary" && this.phases.some(({ excusesUntil = 0, from }) => from <= at && at < excusesUntil)
    const reports = this.reports[kind].filter(({ from, until }) => isIn(from) && isIn(until))
    const old = this.reports[kind].flatMap(({ old }) => old).filter(({ at }) => isIn(at))
    return {
      reads: sum(reports.map(({ reads }) => reads)),
      fromMemory: sum(reports.map(({ fromMemory }) => fromMemory)),
      old: old.filter((one) => !isExcused(one)),
      excused: old.filter(isExcused),
      errors: reports.flatMap(({ errors }) => errors)
    }
  }

  /** The figures of these phases, or else of the whole run. */
  lines(phases?: ReadonlyArray<Phase>): ReadonlyArray<string> {
    return (["consistent", "ordinary", "none"] as const).map((kind) => {
      const { excused, fromMemory, old, reads } = this.tally(kind, phases)
      return [
        `    ${titles[kind].padEnd(23)} ${counted(old)} of ${reads} reads were old`,
        ...(excused.length === 0 ? [] : [`${counted(excused)} more are excused by V20, V25 or V29`]),
        ...(kind === "none" ? [] : [`${fromMemory} keys from memory`])
      ].join("; ")
    })
  }

  /** Why the run could not have found an old read so far, if that is so. */
  get blindness(): string | undefined {
    const failovers = this.phases.filter(({ excusesUntil }) => excusesUntil !== undefined)
    if (this.tally("ordinary").old.length === 0) return "the control has got no old value"
    if (this.tally("consistent").fromMemory === 0) return "consistent near caches have answered nothing from memory"
    return failovers.length > 0 && this.tally("consistent", failovers).fromMemory < neededInFailovers
      ? `the failovers have met fewer than ${neededInFailovers} keys from memory`
      : undefined
  }

  /** Why the run has failed. */
  faults(): ReadonlyArray<string> {
    const [consistent, none] = [this.tally("consistent"), this.tally("none")]
    const told = (kind: Kind) =>
      this.tally(kind).old.map(({ age, at, what }) => {
        const phase = this.phases.findLast(({ from }) => from <= at)?.name ?? "the start"
        return `${titles[kind]}, in or after "${phase}": ${what}, ${age.toFixed(1)} ms later`
      })
    return [
      ...[...told("consistent"), ...told("none")].slice(0, shown),
      ...new Set([...consistent.errors, ...none.errors].map((error) => `a read has failed: ${error}`)),
      ...(this.blindness === undefined ? [] : [this.blindness])
    ]
  }
}
