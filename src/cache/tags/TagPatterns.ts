/**
 * Learns how the tags of a store's entries follow from their keys, so that a lookup can read an entry and its tags'
 * **versions** (the small entries that show whether a tag was expired) in one request. A **pattern** is the key of a
 * version with gaps for parts of the entry's key, as `user:7` becomes `user:${id}`. Entries that have the pattern's tag
 * raise its score. An entry also records a version for each cached key that its load has read (`KeyVersion`), and those
 * are learned like tags.
 */
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as KeyParts from "./KeyParts.ts"

interface Pattern {
  readonly parts: ReadonlyArray<string | { readonly gap: KeyParts.KeyPart }>
  score: number
}

/**
 * A pattern is used once its score is `trusted`, which a new one reaches with a second entry. An entry that lacks its
 * tag costs it the `penalty`, so at the highest score, `full`, it stays trusted after one such entry, but not two.
 */
const scores = { trusted: 2, full: 8, penalty: 4 }

/** These limits bound the memory of a store's patterns, and the work of learning from one entry. */
const limits = { patterns: 48, tagLength: 400 }

/**
 * Creating a tag version ahead of the load costs about ten commands if the tag was guessed wrongly, and saves a round
 * trip if the guess was right. So after a load has not needed its guessed versions, this many loads in a row must need
 * theirs before versions are created ahead again.
 */
const loadsToRecover = 16

export class TagPatterns {
  /**
   * True once an entry's tags have differed from the guess. The patterns then keep changing, so the tags are remembered
   * for each key separately.
   */
  isIrregular = false
  /** The patterns that fitted the last entry come first, in the order of its tags. */
  #patterns: ReadonlyArray<Pattern> = []
  #isNew = true
  #hasTags = false
  #rightGuessesInRow = loadsToRecover

  /** Whether the store's loads have lately needed the versions that were guessed for them. */
  get isReliable(): boolean {
    return this.#rightGuessesInRow >= loadsToRecover
  }

  /** Records whether a load has needed all guessed versions that its lookup had found missing. */
  recordLoad(wasRight: boolean): void {
    this.#rightGuessesInRow = wasRight ? this.#rightGuessesInRow + 1 : 0
  }

  /** The keys of the versions that an entry probably records. `subject` is the user's key, and the entry's tenant. */
  guess(subject: KeyParts.Subject): ReadonlyArray<string> {
    const keys: Array<string> = []
    for (const pattern of this.#patterns) {
      const key = pattern.score >= scores.trusted ? tagKeyOf(pattern, subject) : undefined
      if (key !== undefined) keys.push(key)
    }
    return keys
  }

  /** Raises the scores after an entry has had exactly the tags that {@link guess} gave. */
  confirm(): void {
    for (const pattern of this.#patterns) if (pattern.score >= scores.trusted) raise(pattern)
  }

  /** Learns from an entry that records the versions with these keys. */
  learn(subject: KeyParts.Subject, tagKeys: ReadonlyArray<string>): void {
    const recorded = new Set(tagKeys)
    const guessed = this.guess(subject).length
    const unmatched: Array<Pattern> = []
    const matched = this.#rescore(subject, recorded, unmatched)
    const isAsExpected = matched.size === recorded.size && matched.size >= guessed
    this.isIrregular ||= !this.#isNew && !isAsExpected

    let room = limits.patterns - matched.size - unmatched.length
    let keyParts: ReadonlyArray<KeyParts.Found> | undefined
    const fitting: Array<Pattern> = []
    for (const key of recorded) {
      const known = matched.get(key)
      if (known !== undefined) fitting.push(known)
      else if (key.length <= limits.tagLength && room-- > 0) {
        keyParts ??= KeyParts.of(subject, tagKeys.some(hasHash))
        fitting.push({ parts: partsOf(key, keyParts), score: this.#firstScoreOf(key) })
      }
    }
    // If there is no room for the new patterns, the old patterns that did not fit this entry are dropped.
    this.#patterns = room < 0 ? fitting : fitting.concat(unmatched)
    this.#hasTags ||= !tagKeys.every(KeyVersion.is)
    this.#isNew = false
  }

  /**
   * Raises the patterns that give a recorded key, and returns them by that key. It lowers the others, and adds those
   * that still have a score to `unmatched`.
   */
  #rescore(subject: KeyParts.Subject, recorded: ReadonlySet<string>, unmatched: Array<Pattern>): Map<string, Pattern> {
    const matched = new Map<string, Pattern>()
    for (const pattern of this.#patterns) {
      const key = tagKeyOf(pattern, subject)
      if (key !== undefined && recorded.has(key) && !matched.has(key)) matched.set(key, raise(pattern))
      else {
        // A trusted pattern that this key cannot fill keeps its score, since it may be for keys of another form, or for
        // the entries of tenants.
        pattern.score -= key === undefined && pattern.score >= scores.trusted ? 0 : scores.penalty
        if (pattern.score > 0) unmatched.push(pattern)
      }
    }
    return matched
  }

  /** A store's first entry is all that is known of it, so its patterns are trusted at once. So are its first tags. */
  #firstScoreOf(key: string): number {
    const isFirstTag = !this.#hasTags && !KeyVersion.is(key)
    return this.#isNew || isFirstTag ? scores.trusted : 1
  }
}

const raise = (pattern: Pattern): Pattern => {
  if (pattern.score < scores.full) pattern.score++
  return pattern
}

const tagKeyOf = ({ parts }: Pattern, subject: KeyParts.Subject): string | undefined => {
  let key = ""
  for (const part of parts) {
    const text = typeof part === "string" ? part : KeyParts.textOf(part.gap, subject)
    if (text === undefined) return undefined
    key += text
  }
  return key.length <= limits.tagLength ? key : undefined
}

/** Whether a tag may hold a part of the key as a SHA-256 hash, as the tags of a table's secret column do. */
const hasHash = (tagKey: string): boolean => /[\da-f]{64}/.test(tagKey)

/** Whether a position is between two digits or two letters. The key 7 is no part of `user:17`. */
const isInWord = (text: string, at: number): boolean =>
  at > 0 && /^(?:\d\d|\p{L}\p{L})$/u.test(text.slice(at - 1, at + 1))

/** Splits the key of a tag version into literal texts and gaps. */
const partsOf = (key: string, gaps: ReadonlyArray<KeyParts.Found>): Pattern["parts"] => {
  for (const { part, text } of gaps) {
    for (let at = key.indexOf(text); at >= 0; at = key.indexOf(text, at + 1)) {
      const end = at + text.length
      if (!isInWord(key, at) && !isInWord(key, end))
        return [...partsOf(key.slice(0, at), gaps), { gap: part }, ...partsOf(key.slice(end), gaps)]
    }
  }
  return key === "" ? [] : [key]
}
