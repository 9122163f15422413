/** Probes show whether a private member of another package still does what this package relies on. */

/** A member that has failed its probe. */
export interface Missing {
  readonly owner: "Effect" | "Node.js"
  readonly member: string
  /** What a program does without the member. */
  readonly consequence: string
}

/** Runs a probe at its first use, and keeps the verdict. A probe that throws, or still runs, has failed. */
export const once = (test: () => boolean): (() => boolean) => {
  let verdict: boolean | undefined
  return () => {
    if (verdict !== undefined) return verdict
    verdict = false
    try {
      verdict = test()
    } catch {}
    return verdict
  }
}
