/** Decides whether this checkout allocates more than it may, beside the previous release. */

/** What a request or a call allocates in this checkout and in the other, in bytes. */
export interface Line {
  readonly label: string
  readonly own: number
  readonly other: number
  /** The ratio below 1 that is recorded for this line. */
  readonly gain?: number | undefined
  /** The fibers, scopes and timers of a call, in this checkout and in the other. They decide nothing. */
  readonly counts?: readonly [own: ReadonlyArray<number>, other: ReadonlyArray<number>]
}

/** A rise above the {@link tolerance} that is accepted. */
export interface Rise {
  /** The line's label, as the table has it. */
  readonly line: string
  /** The release that it was compared with, as `previous` in `test/support/releasedCode.ts` names it. */
  readonly against: string
  /** The highest ratio that is accepted, such as 1.08. */
  readonly upTo: number
  /** What users get for these bytes. */
  readonly reason: string
}

/** The factor by which a line without a recorded rise may exceed the release, or its recorded gain. */
export const tolerance = 1.03

/** The highest ratio that a line may have beside a release. */
export const limitOf = ({ gain = 1, label }: Line, rises: ReadonlyArray<Rise>, release: string): number =>
  rises.find(({ against, line }) => line === label && against === release)?.upTo ??
  Number((gain * tolerance).toFixed(3))

/** A sentence for each line that is above its limit, and for each record that does not apply. */
export const faultsOf = (lines: ReadonlyArray<Line>, rises: ReadonlyArray<Rise>, release: string): Array<string> => [
  ...lines.flatMap((line) => {
    const { label, other, own } = line
    const [ratio, limit] = [own / other, limitOf(line, rises, release)]
    return ratio <= limit ? [] : [`"${label}" allocates ${ratio.toFixed(3)} times as much, and its limit is ${limit}.`]
  }),
  ...rises.flatMap(({ against, line }) => {
    if (against !== release) return [`The rise of "${line}" is recorded against ${against}, and not ${release}.`]
    return lines.some(({ label }) => label === line) ? [] : [`A rise is recorded for "${line}", which is no line.`]
  })
]
