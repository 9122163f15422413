/**
 * The process of one library for one row. Its arguments are the library, the row's index, the port of Redis, and the CPU
 * time of the warm-up in milliseconds. It reports when it is warm. Then it answers a number of milliseconds with the CPU
 * microseconds of a call in a round of that length, and "trips" with the round trips of a call.
 */
import { deepStrictEqual } from "node:assert/strict"
import { median } from "../report.js"
import { type Call, libraries } from "./libraries.js"
import { countingProxy } from "./roundTrips.js"
import { inFlightOf, type Library, rows } from "./rows.js"
import { shapes } from "./values.js"

const [library, index, redisPort, warmUpMillis] = process.argv.slice(2)
const row = rows[Number(index)]!
const shape = shapes[row.shape]
const inFlight = inFlightOf(row)

const cpuMicros = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

/** Connects, fills the cache, and checks its answers. Returns a function that makes a number of calls. */
const start = async (port: number, keys: number) => {
  const space = `${process.pid}:${port}`
  let loads = 0
  const values = Array.from({ length: keys }, (_, id) => shape.make(id))
  const calls = values.map(
    (value, id): Call => ({
      // Parsing makes a flat string, as that of a key from a request is.
      key: JSON.parse(`"${space}:${id}"`),
      tags: [`orders:${space}`, `customer:${space}:${id % 50}`],
      load: () => {
        loads++
        return value
      }
    })
  )
  const tags = [...new Set(calls.flatMap(({ tags }) => tags))]
  const caller = await libraries[library as Library]({ row, port, tags })

  let made = 0
  const make = (count: number, inFlight: number, onResult: (result: unknown) => void) => {
    const end = made + count
    const next = () => {
      if (made === end) return undefined
      const call = calls[made++ % keys]!
      return row.call === "miss" ? { ...call, key: `${call.key}:${made}` } : call
    }
    return caller(inFlight, next, onResult)
  }

  // V8 decides early whether what a line allocates is short-lived, so the first calls are as concurrent as the later ones.
  for (let pass = 0; pass < 2; pass++) await make(keys, Math.min(inFlight, keys), () => {})
  if (row.call !== "limit") await make(2, 1, (result) => deepStrictEqual(result, values[(made - 1) % keys]))

  return async (count: number, inFlight: number) => {
    const before = loads
    await make(count, inFlight, () => {})
    deepStrictEqual(loads - before, row.call === "miss" ? count : 0, `${library} loads too often or too seldom`)
  }
}

const run = await start(Number(redisPort), shape.keys)

let microsPerCall = Infinity

/** A round has a number of calls, not a deadline, so that no call is half done when it ends. */
const round = async (millis: number): Promise<number> => {
  const count = Math.max(inFlight, Math.round((1000 * millis) / microsPerCall))
  const before = cpuMicros()
  await run(count, inFlight)
  microsPerCall = Math.max(cpuMicros() - before, 1) / count
  return microsPerCall
}

/** This comes last, since a second client in the process slows the first one down. */
const roundTrips = async (): Promise<number> => {
  const proxy = await countingProxy(Number(redisPort))
  const run = await start(proxy.port, 2)
  const trips: Array<number> = []
  for (let call = 0; call < 5; call++) {
    const before = proxy.trips()
    await run(1, 1)
    trips.push(proxy.trips() - before)
  }
  return median(trips)
}

for (const end = cpuMicros() + 1000 * Number(warmUpMillis); cpuMicros() < end; ) await round(50)

process.on("message", async (message: number | "trips") =>
  process.send?.(await (message === "trips" ? roundTrips() : round(message)))
)
process.on("disconnect", () => process.exit())
process.send?.("ready")
