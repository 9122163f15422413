/** Records how this checkout stores each kind of entry: `node --conditions=ghostdb-source test/stored/record.ts FILE`. */
import { writeFileSync } from "node:fs"
import process from "node:process"
import { Effect, Record } from "effect"
import { kinds } from "./kinds.ts"
import { nodes, redis, storedBy } from "./places.ts"

const [, , file] = process.argv
if (file === undefined) throw new Error("Name the file for the entries.")

const at = Date.UTC(2026, 0, 1)
const on = (place: typeof nodes) =>
  Effect.runPromise(Effect.all(Record.map(kinds, (kind) => storedBy(place, at, kind))))

writeFileSync(file, `${JSON.stringify({ at, nodes: await on(nodes), redis: await on(redis) }, undefined, 1)}\n`)
