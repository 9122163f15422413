/**
 * What a `put` of long values costs a node, beside `JSON.parse` and `JSON.stringify` of the same request:
 * `npx tsx test/lab/soak/values.ts`. Each time is the shortest of many, taken in turns.
 */
import { Effect } from "effect"
import * as CacheNode from "../../../src/server/CacheNode.js"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.js"

const list = <A>(length: number, item: (index: number) => A) => Array.from({ length }, (_, i) => item(i))
const scattered = (i: number) => (i * 7919) % 100_003
const nested = (depth: number): unknown => (depth === 0 ? 1 : { value: depth, next: nested(depth - 1) })
const wide = (members: number, kind = 0) => Object.fromEntries(list(members, (i) => [`field${scattered(i + kind)}`, i]))

const values = {
  records: list(1300, (id) => ({ id, name: `user ${id}`, email: `u${id}@example.com`, on: true, tags: ["a", "b"] })),
  "records with floats": list(2000, (id) => ({ id, price: id / 7, at: 1_700_000_000_000 + id })),
  "records of 50 members": list(150, () => wide(50)),
  "records that differ": list(150, (i) => wide(50, i % 5)),
  "one wide record": wide(8000),
  "deep records": list(100, () => nested(60)),
  "one deep record": nested(2000),
  integers: list(20_000, scattered),
  prices: list(20_000, (i) => scattered(i) / 100),
  floats: list(6000, Math.sin),
  "small floats": list(6000, (i) => Math.sin(i) / 1e9),
  booleans: list(20_000, (i) => i % 3 === 0),
  pairs: list(10_000, (i) => [i, i % 7]),
  words: list(10_000, (i) => `word ${i}`),
  text: "Some words, and more of them. ".repeat(4000),
  markup: '<p class="a">Grüße & more</p>\n'.repeat(4000)
}

const timeOf = (run: () => unknown): number => {
  const start = performance.now()
  run()
  return performance.now() - start
}

const node = Effect.runSync(CacheNode.make({ makeEntries: (limits) => new OffHeapKeyspace(limits) }))
const rows = Object.entries(values).map(([name, Value]) => {
  const text = JSON.stringify({ Gobj: { Key: name, Value, TTL: -1 } })
  return { name, text, bytes: Buffer.from(text), put: Number.POSITIVE_INFINITY, json: Number.POSITIVE_INFINITY }
})
for (let round = 0; round < 60; round++) {
  for (const row of rows) {
    const put = timeOf(() => node.unsafeAnswer("put", row.bytes, 0))
    const json = timeOf(() => JSON.stringify(JSON.parse(row.text)))
    row.put = Math.min(row.put, put)
    row.json = Math.min(row.json, json)
  }
}
for (const { bytes, json, name, put } of rows) {
  const size = `${Math.round(bytes.length / 1000)} KB`.padStart(7)
  console.log(`${name.padEnd(22)}${size}  ${put.toFixed(2)} ms, ${(put / json).toFixed(2)} times JSON`)
}
