/** The lines of a nodes file and their problems; free of Effect. */
import { addressProblem, serverOf } from "../model/NodeAddress.js"
import * as NodeList from "../model/NodeList.js"
import { shorten } from "../model/shown.js"

/**
 * A line that was dropped from the list, and the reason.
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

/** A URL in the place of an address may have a password before its host, or a token in its query. */
const withoutSecrets = (text: string): string =>
  // Both patterns are anchored, since a search from each colon would take quadratic time.
  text.replace(/^([^:]*:(?:\/\/)?).*@/s, "$1…@").replace(/^([^?]*\?).*=.*/s, "$1…")

const refused = (line: number, text: string, reason: string): Result => ({
  ok: false,
  problem: { line, text: shorten(withoutSecrets(text)), reason }
})

const replicasForm = `replicas must be a whole number between 1 and ${NodeList.maxReplicas}, in a line such as "${NodeList.replicasLine(40)}"`

const collect = (entries: ReadonlyArray<NodeLine>, replicas: number | undefined): Result => {
  const lines = new Map<string, number>()
  const warnings: Array<Warning> = []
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
  for (const { line, text } of entries) {
    const value = replicasComment.exec(text)?.[1]?.trim()
    if (value === undefined) continue
    const replicas = Number(value)
    if (!/^\d+$/.test(value) || !NodeList.isReplicas(replicas)) return refused(line, text, replicasForm)
    first ??= { line, replicas }
    if (first.replicas !== replicas)
      return refused(line, text, `line ${first.line} sets replicas to ${first.replicas}: keep one of the two`)
  }
  return collect(
    entries.filter(({ address }) => address !== ""),
    first?.replicas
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

/** All warnings in one line: a file that a script appends to repeats its addresses thousands of times. */
export const summary = (warnings: ReadonlyArray<Warning>): string | undefined => {
  const [first, ...others] = warnings
  if (first === undefined) return undefined
  const more = others.length === 0 ? "" : `; ${others.length} more lines repeat an address`
  return `${first.line}: ${first.reason}: ${JSON.stringify(shorten(first.text))}${more}`
}

/** The addresses that name one server, or undefined if none do. */
export const sameServer = (nodes: ReadonlyArray<string>, defaultPort: number): string | undefined => {
  const spellings = new Map<string, Array<string>>()
  for (const node of nodes) {
    const server = serverOf(node, defaultPort)
    const known = spellings.get(server)
    if (known === undefined) spellings.set(server, [node])
    else known.push(node)
  }
  const [first, ...others] = Array.from(spellings.values()).filter(({ length }) => length > 1)
  if (first === undefined) return undefined
  const more = others.length === 0 ? "" : `; so are those of ${others.length} more`
  return `${first.join(" and ")} are one server, but ${first.length} nodes of the ring: write one of them${more}`
}
