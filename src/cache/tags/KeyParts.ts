/**
 * Finds the parts of an entry's key that may appear in its tags, such as the `7` of `{ org: 7 }` or of `"user:7"`. With
 * them, a lookup can guess an entry's tags and check those in the same request.
 */
import * as Redacted from "effect/Redacted"
import * as Owners from "../context/Owners.ts"
import { hashesOf } from "./TableTagPrefix.ts"

/** An entry's key as the user gave it, and the entry's owner. */
export interface Subject {
  readonly id: unknown
  readonly owner: Owners.Owner
  /** True if the key holds a `Redacted`, so that the server sees only its digest. No tag may then show a part of it. */
  readonly isSecret: boolean
}

/** Where a piece of a tag's text comes from: the tenant's name, or a position in the entry's key. */
export type KeyPart = "tenant" | Position

interface Position {
  /** The names of the members that lead from the key to a text or a number. */
  readonly path: ReadonlyArray<string>
  /** If this is set, the text is split at `separators`, and the part is the piece with this index. */
  readonly piece?: number | undefined
  /** If this is set, the part is hashed like the value of a secret column, and this is an index into `hashesOf`. */
  readonly hash?: number | undefined
}

/** These limits bound the work of learning from one entry. */
const limits = { positions: 32, depth: 3 }

const separators = /[:/|,;=\s]/

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null && !Redacted.isRedacted(value)

const plainText = (value: unknown): string | undefined =>
  typeof value === "string" ? value : typeof value === "number" || typeof value === "bigint" ? `${value}` : undefined

/** The text of a part, or undefined if the key has no such part, or must not show it. */
export const textOf = (part: KeyPart, { id, isSecret, owner }: Subject): string | undefined => {
  if (part === "tenant") return Owners.isTenant(owner) ? owner : undefined
  const { hash, path, piece } = part
  if (isSecret && hash === undefined) return undefined
  let value = id
  for (const name of path) value = isObject(value) ? value[name] : undefined
  const whole = plainText(hash !== undefined && Redacted.isRedacted(value) ? Redacted.value(value) : value)
  const text = piece === undefined ? whole : whole?.split(separators, piece + 1)[piece]
  return hash === undefined || text === undefined ? text : hashesOf(text)[hash]
}

const positionsIn = (value: unknown, path: ReadonlyArray<string>, found: Array<Position>): ReadonlyArray<Position> => {
  if (isObject(value)) {
    for (const name of path.length < limits.depth ? Object.keys(value) : [])
      if (found.length < limits.positions) positionsIn(value[name], [...path, name], found)
    return found
  }
  found.push({ path })
  const count = plainText(value)?.split(separators, limits.positions).length ?? 0
  for (let piece = 0; count > 1 && piece < count; piece++) found.push({ path, piece })
  return found
}

export interface Found {
  readonly part: KeyPart
  readonly text: string
}

/** The parts that a key has, the longest text first. Hashes take time, and so are only made on request. */
export const of = (subject: Subject, withHashes: boolean): ReadonlyArray<Found> => {
  const found = positionsIn(subject.id, [], [])
  const hashed = withHashes ? found.flatMap((position) => [0, 1].map((hash) => ({ ...position, hash }))) : []
  return (["tenant", ...found, ...hashed] as const)
    .map((part) => ({ part, text: textOf(part, subject) ?? "" }))
    .filter(({ text }) => text !== "")
    .sort((one, other) => other.text.length - one.text.length)
}
