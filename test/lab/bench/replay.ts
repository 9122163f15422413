/**
 * Replays traces of keys through the entries of a node for production, and prints its hits beside those of LRU:
 * `npm run lab -- replay [--sizes 1%,10%,5000] [TRACE...]`
 *
 * A trace is a text file, which may be compressed with gzip. Each line is a read, and its first word is the key. A size
 * is a number of entries, or a share of the trace's keys. Without a file, it replays the workloads in 8 MiB.
 */
import { readFileSync } from "node:fs"
import { basename } from "node:path"
import { parseArgs } from "node:util"
import { gunzipSync } from "node:zlib"
import { inEntries, inMemory, type Misses } from "../../support/misses.js"
import { type Read, workloads } from "../../support/workloads.js"

const { positionals: files, values } = parseArgs({
  allowPositionals: true,
  options: { sizes: { type: "string", default: "1%,10%,30%" } }
})
const sizes = values.sizes.split(",")

const fail = (message: string): never => {
  console.error(message)
  process.exit(2)
}

const read = (file: string): ReadonlyArray<Read> => {
  const bytes = readFileSync(file)
  const isCompressed = bytes[0] === 0x1f && bytes[1] === 0x8b
  const keys = String(isCompressed ? gunzipSync(bytes) : bytes).match(/^[^\s,]+/gm) ?? fail(`${file} has no keys`)
  return keys.map((key) => [key, 1])
}

if (!sizes.every((size) => /^(\d+|\d*\.?\d+%)$/.test(size))) fail("--sizes takes numbers of entries, or shares as 10%")

const percent = (share: number) => (100 * share).toFixed(1)
const gains: Array<number> = []
const leads: Array<number> = []

const report = (name: string, requests: number, room: string, { lru, node }: Misses) => {
  gains.push(1 - node / lru)
  leads.push((lru - node) / requests)
  const shares = [1 - node / requests, 1 - lru / requests, 1 - node / lru].map(percent)
  console.log(`| ${[name, requests, room, ...shares].join(" | ")} |`)
}

console.log("| trace | requests | room | hits of the node, % | of LRU, % | fewer misses, % |")
console.log("| --- | ---: | ---: | ---: | ---: | ---: |")
for (const file of files) {
  const trace = read(file)
  const keys = new Set(trace.map(([key]) => key)).size
  for (const size of sizes) {
    const entries = Math.max(1, Math.round(Number.parseFloat(size) * (size.endsWith("%") ? keys / 100 : 1)))
    report(basename(file), trace.length, `${entries} entries`, inEntries(trace, entries))
  }
}
if (files.length === 0) {
  for (const [name, trace] of Object.entries(workloads(7500, 80_000))) {
    report(name, trace.length, "8 MiB", inMemory(trace, 8 * 2 ** 20))
  }
}
const mean = gains.reduce((sum, gain) => sum + gain) / gains.length
console.log(`\nfewer misses than LRU: ${percent(mean)} % on average, ${percent(Math.min(...gains))} % at worst`)
console.log(`more hits than LRU: ${percent(Math.min(...leads))} points at worst`)
