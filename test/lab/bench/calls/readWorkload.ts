/** The calls of a row whose load is a query. */
import { deepStrictEqual, ok } from "node:assert/strict"
import { readers } from "./readers.ts"
import { fiveOffsets, inFlightOf, type Reader, type ReadRow } from "./rows.ts"
import * as Shop from "./shop.ts"
import type { Start } from "./Workload.ts"

/** A load that names its rows after the query is not stored at once, so the cache may need several passes to fill. */
const mostPasses = 20

export const make =
  (reader: Reader, row: ReadRow): Start =>
  async (place, keys = Shop.ids) => {
    let loads = 0
    const { read, write } = await readers[reader]({ row, place, onLoad: () => loads++ })

    /** Gives the number of loads. */
    const make = async (count: number, inFlight: number, onResult: (result: unknown) => void = () => {}) => {
      const before = loads
      let made = 0
      await read(inFlight, () => (made === count ? undefined : made++ % keys), onResult)
      return loads - before
    }

    const check = (result: unknown) =>
      deepStrictEqual(Array.isArray(result) && result.length, Shop.queries[row.query].rows)
    for (let pass = 0; (await make(keys, inFlightOf(row), check)) > 0 && reader !== "no cache"; pass++) {
      ok(pass < mostPasses, `${reader} does not cache`)
    }

    const isLoading = reader === "no cache" || row.call === "reload"
    return {
      most: row.call === "reload" ? Shop.ids : Infinity,
      prepare: async (count) => {
        if (row.call === "reload") await write(count)
        return async (inFlight, onResult) => {
          const loaded = await make(count, inFlight, onResult)
          deepStrictEqual(
            loaded,
            isLoading ? count * (row.readsFive ? fiveOffsets.length : 1) : 0,
            `${reader} loads too often or too seldom: ${loaded} in ${count} calls`
          )
        }
      }
    }
  }
