/**
 * Measures what more points on the ring gain and cost: `npm run lab -- points [NUMBER...]`. The clusters come from a
 * fixed seed, so only the times differ between runs.
 */
import process from "node:process"
import { Ring } from "effect-ghostdb"
import { starved } from "../../../src/cli/reports/starvedNodes.ts"
import * as Random from "../simulation/Random.ts"

const given = process.argv.slice(2).map(Number)
const numbers = given.length > 0 ? given : [1, 40, 100, 200, 300, 400, 500, 1000, 2000]

/** The ways in which nodes are named. Similar names matter, because their CRC-32 hashes are not independent. */
const namings: ReadonlyArray<(word: string, number: number, node: number) => string> = [
  (word, _, node) => `ghostdb-${node}.ghostdb.${word}`,
  (word, _, node) => `${word}-cache-${node + 1}`,
  (word, _, node) => `cache${node + 1}.${word}.internal:7991`,
  (_, number, node) => `10.${number % 251}.${number % 256}.${(number % 200) + node + 1}`,
  (_, number, node) => `127.0.0.1:${7991 + number + node}`
]

const random = Random.make(1, "points")

const clusters = [3, 4, 6, 10, 20].flatMap((size) =>
  namings.flatMap((nameOf) =>
    Array.from({ length: 80 }, () => {
      const word = String.fromCharCode(...Array.from({ length: random.int(3, 12) }, () => random.int(97, 122)))
      const number = random.int(0, 50_000)
      return Array.from({ length: size }, (_, node) => nameOf(word, number, node))
    })
  )
)

const quantile = (values: ReadonlyArray<number>, share: number): number =>
  [...values].sort((a, b) => a - b)[Math.floor(share * (values.length - 1))] ?? Number.NaN

const gain = (replicas: number): ReadonlyArray<string> => {
  const rings = clusters.map((nodes) => {
    const ring = Ring.make(nodes, { replicas })
    return {
      busiest: Math.max(...Ring.shares(ring).values()) * nodes.length,
      isStarved: starved(ring, String) !== undefined
    }
  })
  const busiest = rings.map((ring) => ring.busiest)
  return [
    ...[0.5, 0.95, 1].map((share) => quantile(busiest, share).toFixed(2)),
    String(rings.filter(({ isStarved }) => isStarved).length)
  ]
}

const medianMillis = (work: () => unknown): number =>
  quantile(
    Array.from({ length: 15 }, () => {
      const startedAt = performance.now()
      work()
      return performance.now() - startedAt
    }),
    0.5
  )

const keys = Array.from({ length: 50_000 }, (_, id) => `user:${id}:profile`)

const cost = (size: number, replicas: number): ReadonlyArray<string> => {
  const nodes = Array.from({ length: size }, (_, node) => `ghostdb-${node}.ghostdb.cache`)
  const ring = Ring.make(nodes, { replicas })
  const lookups = medianMillis(() => keys.every((key) => Ring.owner(ring, key) !== undefined))
  return [
    `${medianMillis(() => Ring.make(nodes, { replicas })).toFixed(2)} ms`,
    `${((ring.points.byteLength + ring.owners.byteLength) / 1024).toFixed(1)} KiB`,
    `${((lookups * 1e6) / keys.length).toFixed(0)} ns`
  ]
}

const printTable = (
  title: string,
  columns: ReadonlyArray<string>,
  row: (replicas: number) => ReadonlyArray<string>
) => {
  const heading = ["replicas", ...columns]
  const rows = [heading, heading.map(() => "-:"), ...numbers.map((replicas) => [replicas, ...row(replicas)])]
  console.log(`${title}\n\n${rows.map((cells) => `| ${cells.join(" | ")} |`).join("\n")}\n`)
}

printTable(
  `The busiest node's share over an even one, in ${clusters.length} clusters of 3 to 20 nodes`,
  ["median", "95th percentile", "worst", "clusters with a starved node"],
  gain
)
for (const size of [3, 20, 1000]) {
  printTable(`One ring of ${size} nodes`, ["build", "memory", "lookup"], (replicas) => cost(size, replicas))
}
