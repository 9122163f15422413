/** The calls of a row whose load gives a value at once. */
import { deepStrictEqual } from "node:assert/strict"
import { type Call, libraries } from "./libraries.ts"
import { fiveOffsets, inFlightOf, type Library, type Row } from "./rows.ts"
import { shapes } from "./values.ts"
import type { Start } from "./Workload.ts"

export const make =
  (library: Library, row: Row): Start =>
  async ({ redis: port }, keys = row.nestedBatch === undefined ? shapes[row.shape].keys : 2) => {
    const space = `${process.pid}:${port}`
    let loads = 0
    const values = Array.from({ length: keys }, (_, id) => shapes[row.shape].make(id))
    const calls: ReadonlyArray<Call> = values.map(
      (value, id): Call => ({
        // Parsing makes a flat string, as that of a key from a request is.
        key: JSON.parse(`"${space}:${id}"`),
        tags: [`orders:${space}`, `customer:${space}:${id % 50}`],
        value,
        load: () => {
          loads++
          return value
        },
        five: () => fiveOffsets.map((offset) => calls[(id + offset) % keys]!)
      })
    )
    const tags = [...new Set(calls.flatMap(({ tags }) => tags))]
    const caller = await libraries[library]({ row, port, tags, calls })

    let made = 0
    const make = (count: number, inFlight: number, onResult: (result: unknown) => void = () => {}) => {
      const end = made + count
      const next = () => {
        if (made === end) return undefined
        const call = calls[made++ % keys]!
        return row.call === "miss" ? { ...call, key: `${call.key}:${made}` } : call
      }
      return caller(inFlight, next, onResult)
    }

    // V8 decides early whether what a line allocates is short-lived, so the first calls are as concurrent as the later ones.
    for (let pass = 0; pass < 2; pass++) await make(keys, Math.min(inFlightOf(row), keys))
    if (row.call !== "limit" && row.call !== "write" && row.call !== "delete")
      await make(2, 1, (result) => deepStrictEqual(result, values[(made - 1) % keys]))

    return {
      most: Infinity,
      prepare: async (count) => async (inFlight, onResult) => {
        const before = loads
        await make(count, inFlight, onResult)
        deepStrictEqual(loads - before, row.call === "miss" ? count : 0, `${library} loads too often or too seldom`)
      }
    }
  }
