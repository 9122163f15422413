/** The record of the lines that may allocate more than in the previous release. Each release empties it. */
import type { Rise } from "./verdict.ts"

export const rises: ReadonlyArray<Rise> = []
