/** Compares what becomes of each caller with the fate of its own load, which it would have had without a cache. */
import type { Finding } from "../judges/Finding.ts"
import { describe, type History, type Load, type Read } from "./History.ts"

export const fates = ({ loads, reads }: History): ReadonlyArray<Finding> => {
  const failed = loads.filter(({ read, wasInterrupted }) => read.fate === "fails" && wasInterrupted === false)

  /** A query that fails twice in a row would probably fail each caller. */
  const isSecondFailure = (source: Load, read: Read) =>
    failed.some(
      (other) =>
        other !== source &&
        other.read.by === read.by &&
        other.read.key === read.key &&
        other.ended <= read.ended &&
        other.read.ended >= read.began
    )

  return reads.flatMap((read) => {
    const found = (rule: string, what: string) => [
      { rule, detail: `${describe(read)}, which alone ${read.fate}, ${what}` }
    ]
    if (read.hasTimedOut) return found("a wait in vain", "has timed out")
    const source = read.value && loads[read.value.load]!
    if (source === undefined) return []
    const from = `from ${describe(source.read)}`
    if (source.isFallback) return found("a fallback of a closed service", `got one ${from}`)
    if (!read.hasFailed || source.read === read) return []
    if (source.read.ended < source.ended) return found("a failure whose caller has left", `got one ${from}`)
    const isOfOtherServices = !read.isInner && !source.read.isInner && (read.hasConnection || source.read.hasConnection)
    return isSecondFailure(source, read) && !isOfOtherServices
      ? []
      : found("another caller's failure", `got one ${from}`)
  })
}
