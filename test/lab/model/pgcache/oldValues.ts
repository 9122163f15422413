/** Judges what reads have got. It knows nothing of snapshots or notes. */
import type { Finding } from "../judges/Finding.ts"
import { describe, type History, poison } from "./History.ts"

export const oldValues = ({ commits, definitions, loads, reads }: History): ReadonlyArray<Finding> => {
  /** When each commit was first known to be visible: by its answer, or by a read that has got it. */
  const known = new Map(commits.map((commit) => [commit, commit.ended]))
  const byCell = new Map(commits.map((commit) => [`${commit.org} ${commit.writer} ${commit.version}`, commit]))
  for (const { ended, value } of reads) {
    for (const { org, version, writer } of value?.cells ?? []) {
      const commit = byCell.get(`${org} ${writer} ${version}`)
      if (commit !== undefined) known.set(commit, Math.min(known.get(commit)!, ended))
    }
  }
  return reads.flatMap((read) => {
    if (read.value === undefined) return []
    const source = loads[read.value.load]!.read
    const found = (rule: string, what: string) => [
      { rule, detail: `${describe(read)} got ${what}, from ${describe(source)}` }
    ]
    if (source.key !== read.key) return found("another key's value", "a value")
    if (source !== read && (source.isInTransaction || read.isInTransaction))
      return found("a value that crosses a transaction", "a value")
    if (source !== read && (source.isLost || read.isLost)) return found("a value without its namespace", "a value")
    if (read.hasFailed && source.ended < read.began) return found("a cached failure", "a failure")
    if (source.by !== read.by && read.key.includes("local")) return found("a local value of another process", "a value")
    if ((definitions[read.value.definitions]?.ended ?? Infinity) < read.from)
      return found("a value from before DDL", "a value")
    for (const { org, version: sum, writer } of read.value.cells) {
      const version = read.isInTransaction ? sum % poison : sum
      const what = `version ${version} of writer ${writer} in organisation ${org}`
      const [own, next] = [version, version + 1].map((one) => byCell.get(`${org} ${writer} ${one}`))
      if (version !== 0 && (own === undefined || own.began > read.ended)) return found("an uncommitted value", what)
      const replaced = next === undefined ? Infinity : known.get(next)!
      if (replaced < read.from) return found("an old value", `${what}, which was replaced by ${replaced.toFixed(1)}`)
    }
    return []
  })
}
