/** A process that loads keys which the measured one has never read. Its argument is a {@link Filling} in JSON. */
import type { Place } from "./Place.js"
import { readers } from "./readers.js"
import { inFlightOf, type ReadRow } from "./rows.js"

export interface Filling {
  readonly row: ReadRow
  readonly place: Place
  /** The first id, and the number of ids. */
  readonly from: number
  readonly count: number
}

const { count, from, place, row }: Filling = JSON.parse(process.argv[2] ?? "")
const { read } = await readers["effect-ghostdb"]({ row, place, onLoad: () => {} })
let made = 0
await read(
  inFlightOf(row),
  () => (made === count ? undefined : from + made++),
  () => {}
)
process.exit()
