/** Judges the alarms of audits, for this checker and that on PostgreSQL: each must name a key that nobody has invalidated. */

/** Whether every hit is audited, and whether the application then also forgets one invalidation in a hundred. */
export type Audit = "correct" | "forgetful"

/** The value of the flag `--audit`. */
export const auditOf = (flag: string | undefined): Audit | undefined => {
  if (flag === undefined || flag === "correct" || flag === "forgetful") return flag
  throw new Error("--audit takes correct or forgetful")
}

/** A warning of an audit. Times are milliseconds of the clock that the processes share. */
export interface Alarm {
  readonly key: number
  readonly at: number
  readonly text: string
}

/** The alarm that a line of the log is, if it is one. Each key of the checkers has one number in it. */
export const alarmIn = (text: string, at: number): Alarm | undefined => {
  const found = /outdated entry for the key "\D*(\d+)/.exec(text)
  return found === null ? undefined : { key: Number(found[1]), at, text }
}

/** A change of the source, when it was over, and what has become of its invalidation. */
export interface Change {
  readonly key: number
  readonly at: number
  readonly invalidation: "sent" | "failed" | "forgotten"
}

export interface Verdict {
  /** The changes without an invalidation. */
  readonly forgotten: number
  /** Those of them that an alarm has named. */
  readonly found: number
  /** Alarms for a key whose writer was told that its invalidation has failed, so that the entry may really be old. */
  readonly afterFailure: number
  /** All other alarms. */
  readonly unfounded: ReadonlyArray<Alarm>
}

/** An alarm is about the key's state this long before it, which is within an audit's grace of six seconds. */
const lookBack = 5000

export const judge = (alarms: ReadonlyArray<Alarm>, changes: ReadonlyArray<Change>): Verdict => {
  const inOrder = changes.toSorted((one, other) => one.at - other.at)
  const causes = alarms.map((alarm) => inOrder.findLast(({ at, key }) => key === alarm.key && at < alarm.at - lookBack))
  const isForgotten = (change: Change | undefined) => change?.invalidation === "forgotten"
  return {
    forgotten: changes.filter(isForgotten).length,
    found: new Set(causes.filter(isForgotten)).size,
    afterFailure: causes.filter((cause) => cause?.invalidation === "failed").length,
    unfounded: alarms.filter((_, index) => (causes[index]?.invalidation ?? "sent") === "sent")
  }
}

/** Prints a verdict, and says whether the run has passed. One that has audited or found nothing shows nothing. */
export const report = (
  audit: Audit,
  audited: number,
  { afterFailure, forgotten, found, unfounded }: Verdict
): boolean => {
  for (const { at, text } of unfounded) console.log(`  false alarm at ${at.toFixed(0)}: ${text}`)
  console.log(
    `  ${audited} hits audited; ${unfounded.length} false alarms; ${afterFailure} alarms after a failed write; ` +
      `${found} of ${forgotten} forgotten invalidations found`
  )
  return unfounded.length === 0 && audited > 0 && (audit === "correct" || found > 0)
}
