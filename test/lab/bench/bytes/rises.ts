/** The record of the lines that may allocate more than in the previous release. Each release empties it. */
import type { Rise } from "./verdict.ts"

/** Gives the rises that have one reason. `limits` has the highest ratio of each line. */
const because = (reason: string, limits: Readonly<Record<string, number>>): ReadonlyArray<Rise> =>
  Object.entries(limits).map(([line, upTo]) => ({ line, against: "0.12.0", upTo, reason }))

export const rises: ReadonlyArray<Rise> = [
  ...because(
    "A hit gets no value from before a server's fault, none inside its own write, and no other caller's date.",
    {
      "hit of a record": 1.05,
      "hit with two tags": 1.05,
      "hit of a record, on a node": 1.05,
      "near hit of a record": 1.08,
      "near hit of a list, with `shareValues`": 1.12,
      "declared tables: hit of one row": 1.06,
      "declared tables: hit of a join": 1.05,
      "declared tables: hit, joined rows named": 1.06,
      "declared tables: near hit": 1.08,
      "six local hits": 1.13,
      "six shared hits": 1.12,
      "service: plain layer, 0 % writes": 1.06,
      "service: shared queries, 0 % writes": 1.08,
      "service: local queries, 0 % writes": 1.08
    }
  ),
  ...because("On nodes, a process also finds out whether others are cut off from one.", {
    "service: shared queries, 3 nodes, 0 % writes": 1.16
  }),
  ...because("A loaded value is marked as such, and is not stored if it would come back changed.", {
    "miss of a record": 1.11,
    "miss with two tags": 1.1
  }),
  ...because("A write has a receipt, so that it applies once.", {
    "write of a record": 1.26,
    "a write with a note": 1.12,
    "a write with a note, on pg": 1.13
  }),
  ...because("A wrapped driver follows the state of its connections, on which derived rows rely.", {
    "a write without a note, on pg": 1.07
  }),
  ...because("A load is observed and its rows are derived, so a missing declaration leaves no old value.", {
    "a local miss": 1.17,
    "a shared miss": 1.1,
    "PgCache: a miss": 1.14,
    "declared tables: miss after a write": 1.3,
    "declared tables: miss after a write, behind a consistent near cache": 1.22,
    "service: plain layer, 30 % writes": 1.16,
    "service: shared queries, 30 % writes": 1.22,
    "service: local queries, 30 % writes": 1.28,
    "service: shared queries, 3 nodes, 30 % writes": 1.24
  })
]
