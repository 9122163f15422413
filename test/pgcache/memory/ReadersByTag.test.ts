/** The index flags exactly the readers that a change concerns, and its estimate follows the heap. */
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { assert, it } from "@effect/vitest"
import { type EntryTags, ReadersByTag } from "../../../src/pgcache/memory/ReadersByTag.ts"
import { conditionOf, plainOf } from "../../../src/pgcache/memory/TagConditions.ts"
import * as Dice from "../../lab/derived/dice.ts"

it("flags what a search of all readers finds, and forgets all with its last reader", () => {
  const conditions = ["", "/?a", "/?b&c=1"]
  const tags = conditions.flatMap((one) => [`t${one}`, `t${one}/id=1`, `t${one}/id=/?2`])
  for (let seed = 0; seed < 50; seed++) {
    const [dice, index] = [Dice.make(seed, "readers"), new ReadersByTag()]
    const live = new Map<EntryTags, { readonly own: ReadonlyArray<string>; changed?: string | undefined }>()
    for (let step = 0; step < 200; step++) {
      if (dice.chance(0.4)) {
        const own = [dice.pick(tags), dice.pick(tags), dice.pick(tags)]
        const [reader, further] = [index.add(own), dice.chance(0.3) ? [dice.pick(tags), dice.pick(tags)] : []]
        index.extend(reader, further)
        live.set(reader, { own: [...own, ...further] })
      } else if (dice.chance(0.3)) {
        const [plain, spared] = [plainOf(dice.pick(tags)), dice.pick(["/?a", "/?b&c=1", "/?other"])]
        index.flag(plain, (condition) => condition !== spared)
        for (const one of live.values())
          if (one.own.some((tag) => plainOf(tag) === plain && conditionOf(tag) !== spared)) one.changed ??= plain
      } else if (live.size > 0) {
        const reader = dice.pick([...live.keys()])
        live.delete(reader)
        index.remove(reader)
      }
      for (const [reader, { changed, own }] of live)
        assert.deepStrictEqual([reader.changed, reader.keys], [changed, own], `seed ${seed}`)
    }
    for (const reader of live.keys()) index.remove(reader)
    assert.deepStrictEqual([index.bytes, tags.some((tag) => index.has(tag))], [0, false], `seed ${seed}`)
  }
})

const heapUsed = () => {
  setFlagsFromString("--expose-gc")
  // Some garbage of the process's earlier files outlasts one collection, and would be subtracted from the index.
  for (let round = 0; round < 4; round++) runInNewContext("gc")()
  return process.memoryUsage().heapUsed
}

const rowOf = (table: number, row: number, condition = "3fa09c1e77b2d450") =>
  `outbox-table:table${table}/?${condition}/digest(id)=${String(row).padStart(16, "0")}`

const times = <A>(length: number, make: (at: number) => A) => Array.from({ length }, (_, at) => make(at))

/** The tags of the reader with a number. */
const shapes: Readonly<Record<string, (reader: number) => ReadonlyArray<string>>> = {
  "one row of eight tables": (reader) =>
    times(8, (table) => [`outbox-table:table${table}/`, `outbox-table:table${table}/id`, rowOf(table, reader)]).flat(),
  "rows of its own": (reader) => times(30, (row) => rowOf(0, 30 * reader + row)),
  "rows that three readers have": (reader) => times(30, (row) => rowOf(0, 10 * reader + row)),
  "rows with two conditions": (reader) => times(30, (row) => rowOf(0, 15 * reader + row, `${reader % 2}`.repeat(16)))
}

it.each(Object.entries(shapes))("estimates the heap of readers of %s", (_, tagsOf) => {
  const [index, before] = [new ReadersByTag(), heapUsed()]
  const readers = times(3000, (reader) => index.add(tagsOf(reader)))
  assert.closeTo(index.bytes / (heapUsed() - before), 1, 0.35)
  assert.isBelow(index.bytes / readers.flatMap(({ tags }) => tags).length, 280, "bytes for each tag")
})
