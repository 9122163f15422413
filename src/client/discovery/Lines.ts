/** The lines of a nodes file and their problems; free of Effect. */
import { addressProblem, serverOf } from "../../core/model/NodeAddress.ts"
import * as NodeList from "../../core/model/NodeList.ts"
import { shorten } from "../../core/model/shown.ts"

/**
 * A line that has no effect, and the reason: it repeats an address, or has a comment that looks like a setting and is
 * none.
 *
 * @category models
 * @since 0.1.0
 */
export interface Warning {
  /** The line's number, from 1. */
  readonly line: number
  readonly text: string
  readonly reason: string
}

/**
 * The addresses of a nodes file: at least one, in the order of the file, without duplicates.
 *
 * @category models
 * @since 0.1.0
 */
export interface Parsed {
  readonly nodes: NodeList.NodeList
  readonly warnings: ReadonlyArray<Warning>
}

/** Why a list cannot be used, and which line is the cause. */
export interface Problem {
  /** The line's number, from 1. */
  readonly line?: number
  /** At most the first 200 characters of the line, without a password or a query. */
  readonly text?: string
  readonly reason: string
}

export type Result = { readonly ok: true; readonly parsed: Parsed } | { readonly ok: false; readonly problem: Problem }

interface NodeLine {
  readonly line: number
  readonly text: string
  readonly address: string
}

/**
 * Hides the secrets in a line before it is shown. A URL in place of an address may have a password before its host, or
 * a token in its query.
 */
const withoutSecrets = (text: string): string =>
  // Both patterns are anchored, since a search from each colon would take quadratic time.
  text.replace(/^([^:]*:(?:\/\/)?).*@/s, "$1…@").replace(/^([^?]*\?).*=.*/s, "$1…")

const refused = (line: number, text: string, reason: string): Result => ({
  ok: false,
  problem: { line, text: shorten(withoutSecrets(text)), reason }
})

const example = NodeList.replicasLine(NodeList.advisedReplicas)

const replicasForm = `replicas must be a whole number between 1 and ${NodeList.maxReplicas}, in a line such as "${example}"`

const misspelled = `this comment does not set replicas, which takes the form "${example}"`

const unknownSetting = `this comment sets nothing: the only setting is "${example}", and a port goes after its host`

const collect = (
  entries: ReadonlyArray<NodeLine>,
  replicas: number | undefined,
  commentWarnings: ReadonlyArray<Warning> = []
): Result => {
  const lines = new Map<string, number>()
  const warnings = [...commentWarnings]
  for (const { address, line, text } of entries) {
    const reason = addressProblem(address)
    if (reason !== undefined) return refused(line, text, /\breplicas[\s=:]/i.test(address) ? replicasForm : reason)
    const first = lines.get(address)
    if (first === undefined) lines.set(address, line)
    else warnings.push({ line, text, reason: `line ${first} has this address: dropped` })
  }
  return lines.size === 0
    ? { ok: false, problem: { reason: "no node in it" } }
    : { ok: true, parsed: { nodes: NodeList.make(lines.keys(), replicas), warnings } }
}

/** A comment that sets `replicas`, and its value. It must name GhostDB, so that a mere remark moves no keys. */
const replicasComment = /^[^#]*#\s*ghostdb\s*:\s*replicas\s*(?:[=:]|(?=\d|$))([^#]*)/i

/** The addresses of a file's content, one a line, and its `replicas`. */
export const ofContent = (content: string): Result => {
  const entries = content
    .replace(/^\ufeff/, "")
    .split(/\r\n|\n|\r/)
    .map((text, i) => ({ line: i + 1, text, address: text.replace(/#.*$/s, "").trim() }))
  let first: { readonly line: number; readonly replicas: number } | undefined
  const warnings: Array<Warning> = []
  for (const { line, text } of entries) {
    const value = replicasComment.exec(text)?.[1]?.trim()
    const reason = unusedSettingIn(text, value !== undefined)
    if (reason !== undefined) warnings.push({ line, text: withoutValue(text, reason), reason })
    if (value === undefined) continue
    const replicas = Number(value)
    if (!/^\d+$/.test(value) || !NodeList.isReplicas(replicas)) return refused(line, text, replicasForm)
    first ??= { line, replicas }
    if (first.replicas !== replicas)
      return refused(line, text, `line ${first.line} sets replicas to ${first.replicas}: keep one of the two`)
  }
  return collect(
    entries.filter(({ address }) => address !== ""),
    first?.replicas,
    warnings
  )
}

/** The addresses of a list. Comments and empty entries are not accepted. */
export const ofList = (addresses: Iterable<string> & Pick<NodeList.NodeList, "replicas">): Result =>
  addresses.replicas === undefined || NodeList.isReplicas(addresses.replicas)
    ? collect(
        Array.from(addresses, (text, i) => ({ line: i + 1, text, address: text.trim() })),
        addresses.replicas
      )
    : { ok: false, problem: { reason: replicasForm } }

const summaryOf = ([first, ...others]: ReadonlyArray<Warning>, whatOthersDo: string): ReadonlyArray<string> => {
  if (first === undefined) return []
  const more = others.length === 0 ? "" : `; ${others.length} more lines ${whatOthersDo}`
  return [`${first.line}: ${first.reason}: ${JSON.stringify(shorten(first.text))}${more}`]
}

const isMisspelling = ({ reason }: Warning): boolean => reason === misspelled || reason === unknownSetting

/** A log message about the comments that look like a setting and are none; an empty array if there are none. */
export const misspellings = (warnings: ReadonlyArray<Warning>): ReadonlyArray<string> =>
  summaryOf(warnings.filter(isMisspelling), "have such a comment")

/**
 * Summarizes the warnings in one log message for each kind, since a file that a script appends to may repeat its lines
 * thousands of times.
 */
export const summaries = (warnings: ReadonlyArray<Warning>): ReadonlyArray<string> => [
  ...misspellings(warnings),
  ...summaryOf(
    warnings.filter((warning) => !isMisspelling(warning)),
    "repeat an address"
  )
]

/** Describes the addresses that are different spellings of one server; undefined if there are none. */
export const sameServer = (nodes: ReadonlyArray<string>, defaultPort: number): string | undefined => {
  const spellings = Map.groupBy(nodes, (node) => serverOf(node, defaultPort))
  const [first, ...others] = Array.from(spellings.values()).filter(({ length }) => length > 1)
  if (first === undefined) return undefined
  const more = others.length === 0 ? "" : `; so are those of ${others.length} more`
  return `${first.join(" and ")} are one server, but ${first.length} nodes of the ring: write one of them${more}`
}

/**
 * Matches a whole comment that looks like a setting, such as `ghostdb: replicas=500`. It captures an optional first
 * word, the setting's name, and the separator before the number.
 */
const setting = /^\s*(?:([a-z][a-z-]{3,14})[\s:;,.=_-]+)?([a-z]{6,10})([\s:=_"'-]*)\d+\W*$/

/** The number of letters of `word` that `other` lacks. A letter counts as often as it occurs. */
const extraLetters = (word: string, other: string): number =>
  [...other].reduce((rest, letter) => rest.replace(letter, ""), word).length

/** Whether `word` may be a typo of `meant`: the same letters in any order, with at most one extra and one missing. */
const resembles = (word: string, meant: string): boolean =>
  extraLetters(word, meant) <= 1 && extraLetters(meant, word) <= 1

/**
 * Whether a comment looks like `# ghostdb: replicas=500`. Without GhostDB's name, it counts only with `=` or `:` and
 * if it `isAlone` on its line, because `# replica 2` and `10.0.0.2 # replica: 2` are remarks.
 */
const resemblesReplicas = (comment: string, isAlone: boolean): boolean => {
  const [, scope, name, sign = ""] = setting.exec(comment.toLowerCase()) ?? []
  if (name === undefined || !resembles(name, "replicas")) return false
  return scope === undefined ? /[:=]/.test(sign) && isAlone : resembles(scope, "ghostdb")
}

/** Matches a comment that gives GhostDB any setting, such as `ghostdb: port 7992` or `GHOSTDB_PROTOCOL=https`. */
const anySetting = /^\W*ghost-?db(?:[\s:._-]+[a-z][\w.-]*\s*=|\s*:\s*[a-z][\w.-]*(?::\s*\w+|\s+\d+)\W*$)/i

/**
 * Why a setting in a line's comments has no effect, if there is one. With `isUsed`, the first comment is a valid one.
 */
const unusedSettingIn = (line: string, isUsed: boolean): string | undefined => {
  const [address = "", ...comments] = line.split(/#+/)
  // `# # …` is a line that has been commented out.
  if (comments[0]?.trim() === "") return undefined
  for (const [at, comment] of comments.entries()) {
    if (at === 0 && isUsed) continue
    if (resemblesReplicas(comment, at === 0 && address.trim() === "")) return misspelled
    if (anySetting.test(comment)) return unknownSetting
  }
  return undefined
}

/** The value of an unknown setting is not shown, since it may be a token. */
const withoutValue = (line: string, reason: string): string =>
  reason === unknownSetting ? line.replace(/(ghost-?db\W*[\w.-]+\s*[\s=:]).*/is, "$1…") : line
