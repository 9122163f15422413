/**
 * Records the oldest snapshots and the oldest record of writes, with the code that first wrote them.
 * `npx tsx test/released/recordSnapshots.ts`
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { gzipSync } from "node:zlib"
import { Effect } from "effect"
import { freePort } from "../support/ports.ts"
import * as Snapshots from "./snapshots.ts"

const { atMinute, firstWithSnapshots, firstWithWrites, leftByKilled, newFolder, nodeOf, on, sameBoot, write } =
  Snapshots

/** Puts a node's files on record. They are compressed, because a record of writes is a megabyte of mostly zeros. */
const keep = (data: string, record: string) => {
  const folder = join("test/released", record)
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder)
  for (const file of readdirSync(data)) {
    writeFileSync(join(folder, `${file.replace(/^\d+/, "PORT")}.gz`), gzipSync(readFileSync(join(data, file))))
  }
}

const withSnapshots = await nodeOf(firstWithSnapshots)
const withWrites = await nodeOf(firstWithWrites)

const record = Effect.gen(function* () {
  yield* sameBoot
  const port = yield* freePort
  for (const dialect of ["v1", "v2"] as const) {
    const data = yield* newFolder
    yield* on(withSnapshots, { dialect, port, data }, write)
    keep(data, `${firstWithSnapshots}/stopped-${dialect}`)
  }
  keep(yield* leftByKilled(withWrites, port), `${firstWithWrites}/killed`)
})

await Effect.runPromise(Effect.scoped(atMinute(0, record)))
