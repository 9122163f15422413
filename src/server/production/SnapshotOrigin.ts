/**
 * Whether a snapshot is the file that its node wrote, or a copy. A copy may lack any number of later writes, and
 * nothing in it says so. The time at which the file system made the file tells a copy from the original, since copying
 * does not keep it.
 */
import { realpathSync, type Stats, statSync } from "node:fs"
import { hostname } from "node:os"
import { basename, dirname, join } from "node:path"
import { isRecord } from "../../core/model/JsonCodec.ts"

export interface Origin {
  /** The machine, the device and the path. */
  readonly place: string
  readonly bornAt: number
}

/** The origin of a file that has this path, or will be renamed to it. */
export const of = (path: string, { birthtimeMs, dev }: Stats): Origin => ({
  place: `${hostname()} ${dev} ${join(realpathSync(dirname(path)), basename(path))}`,
  bornAt: birthtimeMs
})

/**
 * What is known of a snapshot file. `restored`: it is a copy that has replaced the original. `moved`: it is a copy in
 * another place, which is up to date if no node has run on the original since. `unsuspected`: it is the original, or
 * there is no way to tell.
 */
export type Verdict = "restored" | "moved" | "unsuspected"

/** Whether the folder's file system keeps creation times. If not, Node.js gives 0 or the time of the last change. */
const hasBirthTimes = (folder: string): boolean => {
  const { birthtimeMs, ctimeMs } = statSync(folder)
  return birthtimeMs > 0 && birthtimeMs !== ctimeMs
}

/**
 * Compares a file with the origin that it records.
 *
 * COMPAT(0.2.0, data): The snapshots of that release record no origin, and are trusted.
 */
export const judge = (recorded: unknown, path: string, stats: Stats): Verdict => {
  if (!isRecord(recorded) || !hasBirthTimes(dirname(path))) return "unsuspected"
  const { bornAt, place } = of(path, stats)
  if (recorded.bornAt === bornAt) return "unsuspected"
  return recorded.place === place ? "restored" : "moved"
}
