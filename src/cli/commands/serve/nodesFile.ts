/** The nodes file, a list of addresses for clients, that `ghostdb serve` writes, and removes when it ends. */

import { hash, randomUUID } from "node:crypto"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import { maxFileBytes } from "../../../client/discovery/SizeLimit.ts"
import { type NodeList, replicasLine } from "../../../core/model/NodeList.ts"
import { UsageError } from "../../terminal/exit.ts"

/** The content of the file. Its first line has a checksum of the others, by which any edit shows. */
const contentOf = (process: number, lines: string) =>
  `# Written by ghostdb serve (process ${process}), and removed when it ends. Checksum ${hash("sha256", lines).slice(0, 8)}\n${lines}`

const linesOf = (addresses: ReadonlyArray<string>, replicas?: number) =>
  [...(replicas === undefined ? [] : [replicasLine(replicas)]), ...addresses, ""].join("\n")

const firstLine = /^# Written by ghostdb serve \(process ([0-9]+)\), and removed when it ends\.(?: Checksum \w{8})?\n/

const isAlive = (id: number): boolean => {
  try {
    return process.kill(id, 0)
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EPERM"
  }
}

/**
 * Whether the nodes file with the content `found` was left behind by a `ghostdb serve` that has ended, and has nothing
 * that a user has typed. The process id in the file may be in use again, as after the restart of a container. So the
 * file also counts as left over if it lists exactly `addresses`, on which only this process listens.
 */
const isLeftOver = (found: string, addresses: NodeList): boolean => {
  const [first, id] = firstLine.exec(found) ?? []
  if (first === undefined) return false
  const lines = found.slice(first.length)
  // Writing the same lines again loses nothing.
  if (lines === linesOf(addresses, addresses.replicas)) return true
  if (found !== contentOf(Number(id), lines)) return false
  // The earlier process may have had another `--replicas`.
  return !isAlive(Number(id)) || lines.replace(/^#.*\n/, "") === linesOf(addresses)
}

/** Does not touch a file that someone else wrote or changed. */
export const nodesFile = Effect.fnUntraced(function* (file: string, addresses: NodeList, force: boolean) {
  const fs = yield* FileSystem.FileSystem
  // Anything that this command cannot have written is not read, and counts as empty: a named pipe would block, and a
  // huge file would fill the heap.
  const found = Effect.flatMap(fs.stat(file), ({ size, type }) =>
    type === "File" && size <= maxFileBytes ? fs.readFileString(file) : Effect.succeed("")
  )
  if (!force && (yield* fs.exists(file)) && !isLeftOver(yield* found, addresses)) {
    return yield* new UsageError({ message: `${file} exists already: --force overwrites it, --file chooses another` })
  }
  const content = contentOf(process.pid, linesOf(addresses, addresses.replicas))
  const temporaryFile = `${file}.${randomUUID()}.tmp`
  yield* Effect.acquireRelease(
    // The rename keeps clients that watch the file from reading half of it. The flag `wx` keeps the write from
    // following a link that is already there.
    Effect.andThen(fs.writeFileString(temporaryFile, content, { flag: "wx" }), fs.rename(temporaryFile, file)).pipe(
      Effect.tapError(() => Effect.ignore(fs.remove(temporaryFile)))
    ),
    () =>
      found.pipe(
        Effect.flatMap((now) => (now === content ? fs.remove(file) : Effect.void)),
        Effect.ignore
      )
  )
})
