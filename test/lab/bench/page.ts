/** Writes a complete run into the documents. */
import { readFileSync, writeFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import * as Report from "./report.js"

const file = (path: string) => fileURLToPath(new URL(path, import.meta.url))

const change = (path: string, edit: (text: string) => string) =>
  writeFileSync(file(path), edit(readFileSync(file(path), "utf8")))

/** What README compares a typed `get` and a cached hit with. */
const peers = [
  ["undici's `Pool.request`, on the same server", "get", "undici"],
  ["ioredis, on Redis", "get", "ioredis"],
  ["memjs, on memcached", "get", "memjs"],
  ["a cached hit: bentocache, both on Redis", "redis-hit", "bentocache"],
  ["a cached hit: cache-manager, both on Redis", "redis-hit", "cache-manager"]
] as const

/**
 * Of what the run has printed, the machine, the scenarios with those peers, the records and the targets go into the
 * benchmark's page; the ratios to the peers go into README.
 */
export const write = (printed: ReadonlyArray<string>, results: ReadonlyArray<Report.Result>): void => {
  // The lines about the machine are the only ones without an empty line before them.
  const isShown = (text: string) =>
    !text.startsWith("\n") ||
    peers.some(([, name]) => text.includes(`(${name})`)) ||
    /\| (must show|CPU µs of a put)/.test(text)
  change("README.md", (text) =>
    text.replace(/(?<=^## Results\n).*/ms, () => `\n${printed.filter(isShown).join("\n")}\n`)
  )
  const rows = peers.map(([label, scenario, name]) => {
    const result = results.find(({ name }) => name === scenario)
    const of = (measure: "opsPerSecond" | "cpuMicros") =>
      (Report.ratio(result, result?.rows[0]?.contender ?? "", name, measure) ?? Number.NaN).toFixed(1)
    return `| ${label} | × ${of("opsPerSecond")} | × ${of("cpuMicros")} |\n`
  })
  change("../../../README.md", (text) =>
    text.replace(/(?<=^\| compared with .*\n\|.*\n)(?:\|.*\n)+/m, () => rows.join(""))
  )
}
