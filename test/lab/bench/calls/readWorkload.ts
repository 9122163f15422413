/** The calls of a row whose load is a query. */
import { deepStrictEqual, ok } from "node:assert/strict"
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import type { Filling } from "./filler.js"
import { readers } from "./readers.js"
import { fiveOffsets, inFlightOf, type Reader, type ReadRow } from "./rows.js"
import * as Shop from "./shop.js"
import type { Start } from "./Workload.js"

const filler = fileURLToPath(new URL("filler.js", import.meta.url))

/** A load that names its rows after the query is not stored at once, so the cache may need several passes to fill. */
const mostPasses = 20

/** `preparations` is the number of times that calls will be prepared for a measurement. */
export const make = (reader: Reader, row: ReadRow, preparations: number): Start => {
  /** No call of this process has had this id, or a higher one. */
  let unused = Shop.ids
  let filled: Promise<unknown> | undefined

  return async (place, keys = Shop.ids) => {
    if (row.call === "unread") {
      const filling: Filling = { row, place, from: unused, count: preparations * Shop.ids }
      filled ??= promisify(execFile)(process.execPath, [filler, JSON.stringify(filling)])
      await filled
    }
    let loads = 0
    const { read, write } = await readers[reader]({ row, place, onLoad: () => loads++ })

    /** Gives the number of loads. */
    const make = async (
      count: number,
      idOf: (at: number) => number,
      inFlight: number,
      onResult: (result: unknown) => void = () => {}
    ) => {
      const before = loads
      let made = 0
      await read(inFlight, () => (made === count ? undefined : idOf(made++)), onResult)
      return loads - before
    }
    const known = (at: number) => at % keys

    const check = (result: unknown) =>
      deepStrictEqual(Array.isArray(result) && result.length, Shop.queries[row.query].rows)
    for (let pass = 0; (await make(keys, known, inFlightOf(row), check)) > 0 && reader !== "no cache"; pass++) {
      ok(pass < mostPasses, `${reader} does not cache`)
    }

    const isLoading = reader === "no cache" || row.call === "miss" || row.call === "reload"
    return {
      most: row.call === "reload" || row.call === "unread" ? Shop.ids : Infinity,
      prepare: async (count, purpose) => {
        if (row.call === "reload") await write(count)
        // A warm-up would need more unread keys than another process can load in that time.
        const isNew = row.call === "miss" || (row.call === "unread" && purpose === "measurement")
        const idOf = isNew ? () => unused++ : known
        return async (inFlight, onResult) => {
          const loaded = await make(count, idOf, inFlight, onResult)
          deepStrictEqual(
            loaded,
            isLoading ? count * (row.readsFive ? fiveOffsets.length : 1) : 0,
            `${reader} loads too often or too seldom: ${loaded} in ${count} calls`
          )
        }
      }
    }
  }
}
