/** The record of the lines that may allocate more than in the previous release. Each release empties it. */
import type { Rise } from "./verdict.js"

const ofPut = {
  against: "0.10.0-e14565d",
  reason: "A put keeps the retry of an earlier write from deleting the value that it has stored."
}

export const rises: ReadonlyArray<Rise> = [
  { line: "Effect 4, write of a record", upTo: 1.06, ...ofPut },
  { line: "Effect 3, write of a record", upTo: 1.07, ...ofPut }
]
