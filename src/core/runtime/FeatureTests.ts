/** Feature tests, which show at run time whether a private member of Effect or Node.js still works as expected. */

/** A member that has failed its test. */
export interface Missing {
  readonly owner: "Effect" | "Node.js"
  readonly member: string
  /** What a program does without the member. */
  readonly consequence: string
}

/** Runs a test at its first use, and keeps the result. A test that throws, or still runs, has failed. */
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
