/** Memory and its history judge the tags with conditions as a list of all changes does. */
import { assert, it } from "@effect/vitest"
import { Memory } from "../../../src/pgcache/memory/Memory.ts"
import * as Snapshot from "../../../src/pgcache/memory/Snapshot.ts"
import { Conditions, plainOf } from "../../../src/pgcache/memory/TagConditions.ts"
import * as TableTags from "../../../src/tables/declare/TableTags.ts"
import * as Dice from "../../lab/derived/dice.ts"

const table = TableTags.ofTable(undefined, "t")
const columns = ["a", "b/?", "c=&", "d"]
const values = ["", "1", "1,2", "x/?y=&z", null]
const content = { text: "", shared: undefined, schema: "", expiresAt: Infinity }

const at = (sequenceNumber: number) => ({
  sequenceNumber,
  snapshot: Snapshot.parse(`${sequenceNumber}:${sequenceNumber}:`)
})
const where = (column: string, some: ReadonlyArray<string | null>) => TableTags.readerTagsOf(table, column)(some)

const draw = (seed: number, maxBytes: number) => {
  const [dice, memory] = [Dice.make(seed, "conditions"), new Memory(maxBytes)]
  const some = <A>(all: ReadonlyArray<A>, share: number) => all.filter(() => dice.chance(share))
  const keptSets = Array.from({ length: 9 }, () => new Set(some(columns, 0.7)))
  memory.dropAll(at(1))
  const readers = Array.from({ length: 40 }, (_, key) => {
    const names = some(columns, 0.4)
    const reads = dice.chance(0.8) ? { id: String(columns.map((name) => +names.includes(name))), names } : undefined
    const terms = some(columns, 0.4).map((column) => ({ column, among: [dice.pick(values), ...some(values, 0.2)] }))
    const [main = [table], ...also] = terms.map(({ among, column }) => where(column, among))
    const tags = memory.conditions.add(main, reads, also)
    memory.keep(String(key), content, tags)
    return { key: String(key), reads, terms, tags, endedAt: 0, touchedAt: 0 }
  })
  const write = (sequenceNumber: number) => {
    const [json, kept] = [
      Object.fromEntries(columns.map((name) => [name, dice.pick(values)])),
      dice.chance(0.9) ? dice.pick(keptSets) : undefined
    ]
    const row = { tags: TableTags.expired(table, json, []), kept }
    for (const tag of row.tags) memory.expire(tag, [sequenceNumber - 1], at(sequenceNumber), [row])
    for (const reader of readers) {
      if (kept !== undefined && reader.reads?.names.every((name) => kept.has(name))) continue
      const matches = reader.terms.map(({ among, column }) => among.includes(json[column] ?? null))
      if (matches[0] !== false) reader.touchedAt = sequenceNumber
      if (matches.every(Boolean)) reader.endedAt = sequenceNumber
    }
  }
  return { memory, readers, write }
}

it("an entry ends if, and only if, a row has all its values and has not kept its columns", () => {
  for (let seed = 0; seed < 30; seed++) {
    const { memory, readers, write } = draw(seed, 10_000_000)
    for (let sequenceNumber = 2; sequenceNumber < 8; sequenceNumber++) {
      write(sequenceNumber)
      for (const { endedAt, key, tags, touchedAt } of readers) {
        assert.deepStrictEqual(memory.find(key)?.tags.keys, tags)
        assert.strictEqual(memory.find(key)?.tags.changed !== undefined, endedAt > 0, `seed ${seed}: ${tags}`)
        assert.strictEqual(memory.history.isUnchangedSince(1, tags), touchedAt === 0, `seed ${seed}: ${tags}`)
      }
    }
  }
})

it("a history with little room hides no change", () => {
  for (let seed = 0; seed < 30; seed++) {
    const { memory, readers, write } = draw(seed, 40_000 * (1 + (seed % 10)))
    for (let sequenceNumber = 2; sequenceNumber < 40; sequenceNumber++) {
      write(sequenceNumber)
      for (const { endedAt, tags } of readers.filter(({ endedAt }) => endedAt > 0)) {
        assert.isFalse(memory.history.isUnchangedSince(endedAt - 1, tags), `seed ${seed}: ${tags}`)
        assert.isFalse(memory.history.isSeenBy(at(endedAt - 1).snapshot, tags), `seed ${seed}: ${tags}`)
      }
    }
  }
})

it("a row that does not tell a further column may have any value in it", () => {
  const conditions = new Conditions()
  const tag = conditions.add(where("a", ["1"]), undefined, [where("d", ["2"])]).at(-1)!
  const ends = (row: object) =>
    conditions.ends(tag, [{ tags: TableTags.expired(table, Object(row), []), kept: undefined }])
  assert.strictEqual(plainOf(tag), `${table}/a=1`)
  assert.deepStrictEqual([{ a: "1" }, { a: "1", d: true }, { a: "1", d: "3" }].map(ends), [true, true, false])
})

it("the columns of another process's tag count as all, until this one has read the same", () => {
  const [own, reads, kept] = [new Conditions(), { id: "1f", names: ["a"] }, new Set(["a"])]
  const [tag = ""] = new Conditions().add([table], reads)
  assert.isFalse(own.spares(tag, kept))
  own.add([table], reads)
  assert.isTrue(own.spares(tag, kept))
})
