/**
 * Fills a node with a million entries of 1,000 bytes, and then uses it for 20 seconds, in which it also writes
 * snapshots. Its argument is the node.
 */

import { textOf } from "./load.js"
import type { MillionResult } from "./micro.js"
import { plainPost } from "./socketClients.js"

const [node = ""] = process.argv.slice(2)
const count = 1_000_000
const value = textOf(1000)
const keyOf = (index: number) => `user:${String(index).padStart(7, "0")}`
const putOf = (index: number) => `{"Gobj":{"Key":"${keyOf(index)}","Value":"${value}","TTL":-1}}`

const metric = async (name: string): Promise<number> => {
  const text = await (await fetch(`http://${node}/metrics`)).text()
  return Number(new RegExp(`^${name} (.+)$`, "m").exec(text)?.[1])
}

const fill = async (): Promise<void> => {
  const post = plainPost(node)
  let next = 0
  const worker = async () => {
    while (next < count) await post("put", putOf(next++))
  }
  await Promise.all(Array.from({ length: 256 }, worker))
}

/**
 * 16 connections with a request at a time each, of which a fifth are puts. Returns the latencies in milliseconds,
 * sorted.
 */
const use = async (seconds: number): Promise<Float64Array> => {
  const latencies: Array<number> = []
  const end = performance.now() + 1000 * seconds
  const worker = async () => {
    const post = plainPost(node)
    for (let startedAt = performance.now(); startedAt < end; startedAt = performance.now()) {
      const index = Math.floor(Math.random() * count)
      const reply =
        Math.random() < 0.2 ? await post("put", putOf(index)) : await post("get", `{"Gobj":{"Key":"${keyOf(index)}"}}`)
      if (!reply.includes(value) && !reply.includes("STORED")) throw new Error(`${node} has lost an entry: ${reply}`)
      latencies.push(performance.now() - startedAt)
    }
  }
  await Promise.all(Array.from({ length: 16 }, worker))
  return Float64Array.from(latencies).sort()
}

await fill()
const latencies = await use(20)
const result: MillionResult = {
  entries: await metric("ghostdb_entries"),
  memoryRatio: (await metric("ghostdb_sys_bytes")) / (count * (keyOf(0).length + value.length + 2)),
  requestsPerSecond: latencies.length / 20,
  p99Millis: latencies[Math.floor(latencies.length * 0.99)] ?? Number.NaN,
  longestMillis: latencies.at(-1) ?? Number.NaN,
  writeSeconds: await metric("ghostdb_snapshot_duration_seconds")
}
process.send?.(result)
