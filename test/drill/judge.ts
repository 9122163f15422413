/** Judges the history of a drill. */
import { describe, Judge, type Old } from "../lab/fresh/judge.ts"
import type { History } from "./History.ts"

/** The exceptions of the specification that a row may name. */
export type Exception = "V16" | "V17" | "V18" | "V20" | "V25" | "V29"

/** Something that a process or PostgreSQL has logged. */
export interface Logged {
  readonly by: string
  readonly at: number
  readonly text: string
}

/** A row's exceptions hold from the beginning of its incident until the service has recovered. */
export interface Excuse {
  readonly exceptions: ReadonlyArray<Exception>
  readonly began: number
  readonly recovered: number
  readonly logged: ReadonlyArray<Logged>
}

type Requests = Pick<History, "reads" | "writes">

const oldAmong = ({ reads, writes }: Requests) => {
  const judge = new Judge()
  judge.add({ reads, writes, failed: [] })
  return judge.old()
}

/** Describes the old reads that have no excuse. An exception counts only if the log shows its case. */
export const oldReads = (
  history: Requests,
  { began, exceptions, logged, recovered }: Excuse
): ReadonlyArray<string> => {
  const logging = (words: string) => logged.filter(({ text }) => text.includes(words))
  const missesOwnWrite = ({ read }: Old) =>
    oldAmong({ reads: [read], writes: history.writes.filter(([, , , , by]) => by === read[4]) }).length > 0
  // Each failure of a trigger has lost the note of one write.
  const lostNotes = logging("a change is not noted").filter(({ at }) => at > began).length
  const olds = oldAmong(history)
  const hasNotWaited = (old: Old) =>
    logging("a writer has not waited").some(({ by }) => by === old.write[4]) && !missesOwnWrite(old)
  const unexplainedWrites = new Set(olds.filter((old) => !hasNotWaited(old)).map(({ write }) => write))
  const isExcused = (old: Old) => {
    const [, , , readAt] = old.read
    const [, , , writtenAt] = old.write
    const applies = {
      V16: hasNotWaited(old),
      V17: unexplainedWrites.has(old.write) && unexplainedWrites.size <= lostNotes,
      // Another process may have applied the writer's note on a fallback node, so the writer can be old too.
      V18: logging("node died").some(({ at }) => at > began),
      V20: logging("the list of nodes has changed").some(({ at }) => at > began),
      // A repair ends the old values, so it must come after the read has begun.
      V25: logging("may have lost writes").some(({ at }) => at > readAt),
      V29: logging("the server is a replica").some(({ at, by }) => at > readAt && by === old.read[4])
    }
    return writtenAt > began && readAt < recovered && exceptions.some((exception) => applies[exception])
  }
  return olds.filter((old) => !isExcused(old)).map(describe)
}

/** Describes the keys whose rows are not those of their confirmed writes. A failed write may have added one more. */
export const wrongRows = (
  { failures, versions }: Pick<History, "failures" | "versions">,
  stored: ReadonlyMap<number, number>
): ReadonlyArray<string> =>
  [...new Set([...versions.keys(), ...stored.keys()])].flatMap((key) => {
    const confirmed = versions.get(key) ?? 0
    const rows = stored.get(key) ?? 0
    const hasFailed = failures.some((failure) => failure.route === "write" && failure.key === key)
    const isRight = rows === confirmed || (hasFailed && rows === confirmed + 1)
    return isRight ? [] : [`${key} has ${rows} rows after ${confirmed} confirmed writes`]
  })
