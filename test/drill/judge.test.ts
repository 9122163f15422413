/** The drill's judges excuse no more than they say. */
import { expect, it } from "vitest"
import type { Seen } from "../lab/fresh/judge.ts"
import { type Excuse, oldReads, wrongRows } from "./judge.ts"

const seen = (by: string, version: number, at: number): Seen => [7, version, "a request", at, by]

const warnings = ["A", "B"].map((by) => ({ by, at: 12, text: "a writer has not waited for its invalidations" }))
const excuse: Excuse = { exceptions: ["V16"], began: 10, recovered: 20, logged: warnings }

it.each([
  ["another process's write during the incident", [seen("B", 1, 12)], 15, 0],
  ["that write after the recovery", [seen("B", 1, 12)], 21, 1],
  ["a write that has returned without a warning", [seen("C", 1, 12)], 15, 1],
  ["a write from before the incident", [seen("B", 1, 9)], 15, 1],
  ["its own process's write", [seen("A", 1, 12)], 15, 1],
  ["its own process's write that follows another's", [seen("B", 1, 12), seen("A", 2, 13)], 15, 1]
])("under V16, judges a read that misses %s", (_, writes, at, found) => {
  const history = { writes, reads: [seen("A", 0, at)] }
  expect(oldReads(history, excuse)).toHaveLength(found)
  expect(oldReads(history, { ...excuse, exceptions: [] })).toHaveLength(1)
})

it("V17 also excuses the writer, but only if a trigger has failed during the incident", () => {
  const history = { writes: [seen("A", 1, 12)], reads: [seen("A", 0, 15)] }
  const afterFailureAt = (at: number) =>
    oldReads(history, {
      ...excuse,
      exceptions: ["V17"],
      logged: [{ by: "PostgreSQL", at, text: "a change is not noted" }]
    })
  expect(afterFailureAt(11)).toEqual([])
  expect(afterFailureAt(9)).toHaveLength(1)
})

it("V17 excuses no more writes than triggers have failed", () => {
  const history = { writes: [seen("A", 1, 12), seen("A", 2, 14)], reads: [seen("A", 0, 13), seen("A", 1, 15)] }
  const failure = { by: "PostgreSQL", at: 11, text: "a change is not noted" }
  const after = (...logged: Array<typeof failure>) => oldReads(history, { ...excuse, exceptions: ["V17"], logged })
  expect(after(failure)).toHaveLength(2)
  expect(after(failure, failure)).toEqual([])
})

it("V18 also excuses the writer, but only if a process has given a node up during the incident", () => {
  const history = { writes: [seen("A", 1, 12)], reads: [seen("A", 0, 15)] }
  const afterDeathAt = (at: number) =>
    oldReads(history, { ...excuse, exceptions: ["V18"], logged: [{ by: "B", at, text: "GhostDB node died" }] })
  expect(afterDeathAt(13)).toEqual([])
  expect(afterDeathAt(9)).toHaveLength(1)
})

it.each([
  ["V25", "until a repair", "B", "GhostDB: Redis may have lost writes"],
  ["V29", "until its process has left a replica", "A", "READONLY: the server is a replica"]
] as const)("%s excuses a read only %s", (exception, _, by, text) => {
  const history = { writes: [seen("B", 1, 12)], reads: [seen("A", 0, 15)] }
  const loggedAt = (at: number) => oldReads(history, { ...excuse, exceptions: [exception], logged: [{ by, at, text }] })
  expect(loggedAt(16)).toEqual([])
  expect(loggedAt(14)).toHaveLength(1)
})

it("finds a lost and a repeated write, and lets a failed one commit", () => {
  const versions = new Map([[7, 2]])
  const failed = { route: "write", key: 7, at: 0, error: "lost" } as const
  const rightCounts = (...failures: Array<typeof failed>) =>
    [1, 2, 3, 4].filter((rows) => wrongRows({ failures, versions }, new Map([[7, rows]])).length === 0)
  expect(rightCounts()).toEqual([2])
  expect(rightCounts(failed)).toEqual([2, 3])
  expect(wrongRows({ failures: [], versions }, new Map())).toHaveLength(1)
})
