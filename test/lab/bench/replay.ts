/**
 * Replays traces of keys through the entries of a node for production, and prints its misses beside those of LRU:
 * `npm run bench:replay -- [--sizes 1%,10%,5000] TRACE...`
 *
 * A trace is a text file, which may be compressed with gzip. Each line is a read, and its first word is the key. A miss
 * stores the key as a loaded value. A size is a number of entries, or a share of the trace's keys.
 */
import { readFileSync } from "node:fs"
import { basename } from "node:path"
import { parseArgs } from "node:util"
import { gunzipSync } from "node:zlib"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.js"

const { positionals: files, values } = parseArgs({
  allowPositionals: true,
  options: { sizes: { type: "string", default: "1%,10%,30%" } }
})
const sizes = values.sizes.split(",")

const fail = (message: string): never => {
  console.error(message)
  process.exit(2)
}

const read = (file: string): ReadonlyArray<string> => {
  const bytes = readFileSync(file)
  const isCompressed = bytes[0] === 0x1f && bytes[1] === 0x8b
  return String(isCompressed ? gunzipSync(bytes) : bytes).match(/^[^\s,]+/gm) ?? fail(`${file} has no keys`)
}

const missesOfNode = (trace: ReadonlyArray<string>, capacity: number): number => {
  // The number of entries is the limit. The memory is what such a node would have for values of about a kilobyte.
  const entries = new OffHeapKeyspace({ keyspaceSize: capacity, maxMemory: 1024 * capacity + 2 ** 20 })
  const entry = { value: Buffer.from("1"), expiresAt: Infinity }
  let misses = 0
  // The node gets a request each millisecond.
  for (const [now, key] of trace.entries()) {
    if (entries.use(key, now) !== undefined) continue
    entries.apply({ _tag: "Put", key, entry, isLoaded: true }, now)
    misses++
  }
  return misses
}

const missesOfLru = (trace: ReadonlyArray<string>, capacity: number): number => {
  const lastUses = new Map<string, number>()
  let oldest = 0
  let misses = 0
  for (const [now, key] of trace.entries()) {
    if (!lastUses.has(key)) misses++
    lastUses.set(key, now)
    for (; lastUses.size > capacity; oldest++) {
      const candidate = trace[oldest] ?? ""
      if (lastUses.get(candidate) === oldest) lastUses.delete(candidate)
    }
  }
  return misses
}

if (files.length === 0) fail("usage: npm run bench:replay -- [--sizes 1%,10%,5000] TRACE...")
if (!sizes.every((size) => /^(\d+|\d*\.?\d+%)$/.test(size))) fail("--sizes takes numbers of entries, or shares as 10%")

const percent = (share: number) => (100 * share).toFixed(1)
const gains: Array<number> = []
console.log("| trace | requests | entries | misses of the node, % | of LRU, % | fewer than LRU, % |")
console.log("| --- | ---: | ---: | ---: | ---: | ---: |")
for (const file of files) {
  const trace = read(file)
  const keys = new Set(trace).size
  for (const size of sizes) {
    const capacity = Math.max(1, Math.round(Number.parseFloat(size) * (size.endsWith("%") ? keys / 100 : 1)))
    const [node, lru] = [missesOfNode(trace, capacity), missesOfLru(trace, capacity)]
    gains.push(1 - node / lru)
    const shares = [node / trace.length, lru / trace.length, 1 - node / lru].map(percent)
    console.log(`| ${[basename(file), trace.length, capacity, ...shares].join(" | ")} |`)
  }
}
const mean = gains.reduce((sum, gain) => sum + gain) / gains.length
console.log(`\nfewer misses than LRU: ${percent(mean)} % on average, ${percent(Math.min(...gains))} % at worst`)
