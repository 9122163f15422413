/**
 * Learns how the tags of a store's entries follow from their keys. A **pattern** is the key of a tag's version with
 * gaps for parts of the entry's key, as `user:7` becomes `user:${id}`. Entries that have the pattern's tag raise its
 * score.
 */
import * as Redacted from "effect/Redacted"
import * as Owners from "../context/Owners.js"
import * as Sha256 from "../keys/Sha256.js"

/** Gives a part of an entry's key or its tenant's name, or undefined if the key has no such part. */
type Gap = (id: unknown, owner: Owners.Owner) => string | undefined

interface Pattern {
  readonly parts: ReadonlyArray<string | Gap>
  score: number
}

/**
 * A pattern is used from the score `trusted` on, which a new pattern reaches with a second entry. At the score `full`,
 * it outlasts one entry that lacks its tag, but not two in a row.
 */
const scores = { trusted: 2, full: 8, penalty: 4 }

/** These limits bound the memory of a store's patterns, and the work of learning from one entry. */
const most = { patterns: 48, tagLength: 400, gaps: 32, depth: 3 }

export class TagPatterns {
  /** The patterns that fitted the last entry come first, in the order of its tags. */
  #all: ReadonlyArray<Pattern> = []
  #isNew = true

  /** The keys of the versions that this key's entry probably records. */
  guess(id: unknown, owner: Owners.Owner): ReadonlyArray<string> {
    const keys: Array<string> = []
    for (const pattern of this.#all) {
      const key = pattern.score >= scores.trusted ? filled(pattern, id, owner) : undefined
      if (key !== undefined) keys.push(key)
    }
    return keys
  }

  /** Raises the scores after an entry has had exactly the tags that {@link guess} gave. */
  confirm(): void {
    for (const pattern of this.#all) if (pattern.score >= scores.trusted) raise(pattern)
  }

  /** Learns from an entry that records the versions with these keys. */
  learn(id: unknown, owner: Owners.Owner, tagKeys: ReadonlyArray<string>): void {
    const byKey = new Map<string, Pattern>()
    const others: Array<Pattern> = []
    const recorded = new Set(tagKeys)
    for (const pattern of this.#all) {
      const key = filled(pattern, id, owner)
      if (key !== undefined && recorded.has(key) && !byKey.has(key)) byKey.set(key, raise(pattern))
      else {
        // A trusted pattern that this key cannot fill keeps its score, since it may be for keys of another form, or for
        // the entries of tenants.
        pattern.score -= key === undefined && pattern.score >= scores.trusted ? 0 : scores.penalty
        if (pattern.score > 0) others.push(pattern)
      }
    }
    // A store's first entry is all that is known of the store, so that entry's patterns are used at once.
    const score = this.#isNew ? scores.trusted : 1
    this.#isNew = false
    let room = most.patterns - byKey.size - others.length
    let texts: ReadonlyArray<GapText> | undefined
    const fitting: Array<Pattern> = []
    for (const key of recorded) {
      const known = byKey.get(key)
      if (known !== undefined) fitting.push(known)
      else if (key.length <= most.tagLength && room-- > 0) {
        texts ??= gapsOf(id, owner, tagKeys.some(hasDigest))
        fitting.push({ parts: partsOf(key, texts), score })
      }
    }
    // If there is no room for the new patterns, the old patterns that did not fit this entry are dropped.
    this.#all = room < 0 ? fitting : fitting.concat(others)
  }
}

const raise = (pattern: Pattern): Pattern => {
  if (pattern.score < scores.full) pattern.score++
  return pattern
}

const filled = ({ parts }: Pattern, id: unknown, owner: Owners.Owner): string | undefined => {
  let key = ""
  for (const part of parts) {
    const text = typeof part === "string" ? part : part(id, owner)
    if (text === undefined) return undefined
    key += text
  }
  return key.length <= most.tagLength ? key : undefined
}

// The gaps of a key

/** A gap, with its text for one key. */
interface GapText {
  readonly gap: Gap
  readonly text: string
}

const hasDigest = (tagKey: string): boolean => /[\da-f]{64}/.test(tagKey)

const textOf = (part: unknown): string | undefined =>
  typeof part === "string" ? part : typeof part === "number" || typeof part === "bigint" ? `${part}` : undefined

const isObject = (part: unknown): part is Readonly<Record<string, unknown>> =>
  typeof part === "object" && part !== null && !Redacted.isRedacted(part)

/** The characters at which a key such as `user:7` is split into pieces. */
const separators = /[:/|,;=\s]/

const tenant: Gap = (_, owner) => (Owners.isTenant(owner) ? owner : undefined)

/**
 * The gaps that a key fills, the longest text first. A secret column's tag has the digest of a part. A digest is also
 * the only way in which a `Redacted` fills a gap, so that no guess shows the secret to a server.
 */
const gapsOf = (id: unknown, owner: Owners.Owner, withDigests: boolean): ReadonlyArray<GapText> => {
  const gaps: Array<Gap> = []
  const visit = (part: unknown, of: (id: unknown) => unknown, depth: number): void => {
    if (isObject(part)) {
      for (const name of depth < most.depth ? Object.keys(part) : []) {
        const member = (id: unknown) => {
          const parent = of(id)
          return isObject(parent) ? parent[name] : undefined
        }
        if (gaps.length < most.gaps) visit(part[name], member, depth + 1)
      }
      return
    }
    const whole: Gap = (id) => textOf(of(id))
    const count = textOf(part)?.split(separators, most.gaps).length ?? 0
    const pieces = Array.from({ length: count > 1 ? count : 0 }, (_, at): Gap => {
      return (id) => textOf(of(id))?.split(separators, at + 1)[at]
    })
    const revealed: Gap = (id) => {
      const secret = of(id)
      return textOf(Redacted.isRedacted(secret) ? Redacted.value(secret) : secret)
    }
    gaps.push(whole, ...pieces, ...(withDigests ? [revealed, ...pieces].map(digestOf) : []))
  }
  visit(id, (id) => id, 0)
  return [tenant, ...gaps]
    .map((gap) => ({ gap, text: gap(id, owner) ?? "" }))
    .filter(({ text }) => text !== "")
    .sort((one, other) => other.text.length - one.text.length)
}

const digestOf =
  (gap: Gap): Gap =>
  (id, owner) => {
    const text = gap(id, owner)
    return text && Sha256.hex(text)
  }

// The gaps in a tag

/** Whether a position is between two digits or two letters. The key 7 is no part of `user:17`. */
const isInWord = (text: string, at: number): boolean =>
  at > 0 && /^(?:\d\d|\p{L}\p{L})$/u.test(text.slice(at - 1, at + 1))

/** Cuts the texts of the gaps out of a tag's key. */
const partsOf = (key: string, gaps: ReadonlyArray<GapText>): Pattern["parts"] => {
  for (const { gap, text } of gaps) {
    for (let at = key.indexOf(text); at >= 0; at = key.indexOf(text, at + 1)) {
      const end = at + text.length
      if (!isInWord(key, at) && !isInWord(key, end))
        return [...partsOf(key.slice(0, at), gaps), gap, ...partsOf(key.slice(end), gaps)]
    }
  }
  return key === "" ? [] : [key]
}
