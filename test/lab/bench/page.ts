/** Writes a complete run into the documents. */
import { readFileSync, writeFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import * as Report from "./report.js"

const file = (path: string) => fileURLToPath(new URL(path, import.meta.url))

const change = (path: string, edit: (text: string) => string) =>
  writeFileSync(file(path), edit(readFileSync(file(path), "utf8")))

/** What README compares a typed `get` with. */
const peers = [
  ["undici's `Pool.request`, on the same server", "undici"],
  ["ioredis, on Redis", "ioredis"],
  ["memjs, on memcached", "memjs"]
] as const

/**
 * Of what the run has printed, the machine, the headline scenario and the table of targets go into the benchmark's
 * page; that scenario's ratios go into README.
 */
export const write = (printed: ReadonlyArray<string>, headline: Report.Result | undefined): void => {
  // The lines about the machine are the only ones without an empty line before them.
  const isShown = (text: string) =>
    !text.startsWith("\n") || text.includes(`(${headline?.name})`) || text.includes("| must show")
  change("README.md", (text) =>
    text.replace(/(?<=^## Results\n).*/ms, () => `\n${printed.filter(isShown).join("\n")}\n`)
  )
  const rows = peers.map(([label, name]) => {
    const of = (measure: "opsPerSecond" | "cpuMicros") =>
      (Report.ratio(headline, "full", name, measure) ?? Number.NaN).toFixed(1)
    return `| ${label} | × ${of("opsPerSecond")} | × ${of("cpuMicros")} |\n`
  })
  change("../../../README.md", (text) =>
    text.replace(/(?<=^\| compared with .*\n\|.*\n)(?:\|.*\n)+/m, () => rows.join(""))
  )
}
