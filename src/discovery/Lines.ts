/** The lines of a nodes file and their problems; free of Effect. */
import { addressProblem, serverOf } from "../model/NodeAddress.js"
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
  readonly nodes: ReadonlyArray<string>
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

const collect = (entries: ReadonlyArray<NodeLine>): Result => {
  const lines = new Map<string, number>()
  const warnings: Array<Warning> = []
  for (const { address, line, text } of entries) {
    const reason = addressProblem(address)
    if (reason !== undefined) return { ok: false, problem: { line, text: shorten(withoutSecrets(text)), reason } }
    const first = lines.get(address)
    if (first === undefined) lines.set(address, line)
    else warnings.push({ line, text, reason: `line ${first} has this address: dropped` })
  }
  return lines.size === 0
    ? { ok: false, problem: { reason: "no node in it" } }
    : { ok: true, parsed: { nodes: Array.from(lines.keys()), warnings } }
}

/** The addresses of a file's content, one a line. */
export const ofContent = (content: string): Result =>
  collect(
    content
      .replace(/^\ufeff/, "")
      .split(/\r\n|\n|\r/)
      .map((text, i) => ({ line: i + 1, text, address: text.replace(/#.*$/s, "").trim() }))
      .filter(({ address }) => address !== "")
  )

/** The addresses of a list. Comments and empty entries are not accepted. */
export const ofList = (addresses: Iterable<string>): Result =>
  collect(Array.from(addresses, (text, i) => ({ line: i + 1, text, address: text.trim() })))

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
