/** Probes show whether a private member of another package still does what this package relies on. */

/** A member that has failed its probe. */
export interface Missing {
  readonly owner: "Effect" | "Node.js"
  readonly member: string
  /** What a program does without the member. */
  readonly consequence: string
}

/** Runs a probe at its first use, and keeps the verdict. A probe that throws has failed. */
export const once = (probe: () => boolean): (() => boolean) => {
  let verdict: boolean | undefined
  return () => {
    try {
      verdict ??= probe()
    } catch {
      verdict = false
    }
    return verdict
  }
}
