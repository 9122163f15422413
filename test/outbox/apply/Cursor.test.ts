/**
 * Every cursor over a few transaction ids, as the set of ids that it covers. A test on a server cannot choose its ids,
 * so it meets only some of a cursor's exact bounds.
 */
import { expect, it } from "@effect/vitest"
import * as Cursor from "../../../src/outbox/apply/Cursor.ts"

const ids = [0, 1, 2, 3, 4]

const subsetsOf = (all: ReadonlyArray<number>) =>
  Array.from({ length: 2 ** all.length }, (_, bits) => all.filter((_, at) => (bits >> at) % 2 === 1))

const cursors = ids.flatMap((from) => subsetsOf(ids.slice(0, from)).map((open): Cursor.Cursor => ({ from, open })))
const snapshots = cursors.map(({ from, open }): Cursor.Snapshot => ({ next: from, running: open }))

const covers = (cursor: Cursor.Cursor, id: number) =>
  Cursor.rangesOf(cursor).some(([low, high]) => low <= id && id <= high)
const mayCommit = ({ next, running }: Cursor.Snapshot, id: number) => id >= next || running.includes(id)

/** The ids about which a cursor and the rule disagree. */
const wrongIn = (cursor: Cursor.Cursor, isWanted: (id: number) => boolean) =>
  ids.filter((id) => covers(cursor, id) !== isWanted(id))

it("a writer's part of a cursor keeps every id from the writer's bound on", () => {
  for (const cursor of cursors)
    for (const bound of ids) {
      const wrong = wrongIn(Cursor.since(cursor, bound), (id) => id >= bound && covers(cursor, id))
      expect(wrong, JSON.stringify({ cursor, bound })).toEqual([])
    }
})

it("after a query that has seen all records, a cursor covers those records and what may still commit", () => {
  for (const snapshot of snapshots) {
    const isWrong = (found: ReadonlyArray<number>) =>
      wrongIn(Cursor.fromSnapshot(snapshot, found), (id) => found.includes(id) || mayCommit(snapshot, id)).length > 0
    expect(subsetsOf(ids).filter(isWrong), JSON.stringify(snapshot)).toEqual([])
  }
})

it("after a poll, which sees only the first record of each range, a cursor loses no record and nothing that may commit", () => {
  for (const cursor of cursors)
    for (const notes of subsetsOf(ids.filter((id) => covers(cursor, id)))) {
      const firsts = Cursor.rangesOf(cursor).flatMap(([low, high]) => notes.find((id) => low <= id && id <= high) ?? [])
      const losing = snapshots.filter((snapshot) => {
        const next = Cursor.advance(cursor, snapshot, firsts)
        return ids.some((id) => (notes.includes(id) || mayCommit(snapshot, id)) && !covers(next, id))
      })
      expect(losing, JSON.stringify({ cursor, notes })).toEqual([])
    }
})

it("a union covers what either cursor covers", () => {
  for (const one of cursors) {
    const isWrong = (other: Cursor.Cursor) => {
      const union = Cursor.union({ next: 3, running: [] }, [one, other])
      return wrongIn(union, (id) => id >= 3 || covers(one, id) || covers(other, id)).length > 0
    }
    expect(cursors.filter(isWrong), JSON.stringify(one)).toEqual([])
  }
})
