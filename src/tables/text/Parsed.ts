/**
 * Memoizes the facts that follow from a query's text alone, such as its statements and whether it writes. A program
 * sends the same texts again and again, so each fact is computed at its first use, and kept in an LRU cache.
 */
import { Lru } from "../../core/runtime/Lru.ts"
import * as SessionChanges from "./SessionChanges.ts"
import * as Shape from "./Shape.ts"
import * as Steps from "./Steps.ts"
import { Scanner } from "./Times.ts"
import * as WriteDetection from "./WriteDetection.ts"

const noFunctions: ReadonlySet<string> = new Set()

class Parsed {
  readonly #text: string
  #steps: ReadonlyArray<Steps.Step> | undefined
  #firstWord: string | undefined
  #mayWrite: boolean | undefined
  #shape: Shape.Shape | undefined
  #hasTimes: boolean | undefined
  #hasEffects: boolean | undefined

  constructor(text: string) {
    this.#text = text
  }

  get steps(): ReadonlyArray<Steps.Step> {
    this.#steps ??= Steps.of(this.#text)
    return this.#steps
  }

  get firstWord(): string {
    this.#firstWord ??= WriteDetection.firstWordOf(this.#text)
    return this.#firstWord
  }

  /** Whether it may write, apart from the functions that it calls. */
  get mayWrite(): boolean {
    this.#mayWrite ??= WriteDetection.mayWrite(this.#text, noFunctions)
    return this.#mayWrite
  }

  /** The text without comments and with lists of placeholders normalized, for which a plan is made and cached. */
  get shape(): Shape.Shape {
    this.#shape ??= Shape.of(this.#text)
    return this.#shape
  }

  /** Whether it has a date, or a number that may count the time since 1970. */
  get hasTimes(): boolean {
    if (this.#hasTimes === undefined) {
      this.#hasTimes = false
      new Scanner(() => (this.#hasTimes = true)).scanText(this.#text)
    }
    return this.#hasTimes
  }

  /** What the statement changes in its session. Whether it changes anything does not depend on the parameters. */
  effectsWith(parameters: ReadonlyArray<unknown>): SessionChanges.Effects {
    this.#hasEffects ??= SessionChanges.of(this.#text, []) !== SessionChanges.none
    return this.#hasEffects ? SessionChanges.of(this.#text, parameters) : SessionChanges.none
  }
}

/** The LRU cache's capacity, in characters. A statement with a list has one text for each length of that list. */
export const room = 2_000_000

/** A longer text, such as a bulk insert, is seldom sent twice, and would push out many others. */
const maxLength = room / 10

const recent = new Lru<string, Parsed>(Infinity, room, (text) => text.length + 400)

export const of = (text: string): Parsed => {
  const known = recent.use(text)
  if (known !== undefined) return known
  const made = new Parsed(text)
  if (text.length <= maxLength) recent.set(text, made)
  return made
}

/** The steps of a query, whose text a driver may not show. */
export const stepsOf = (text: string | undefined): ReadonlyArray<Steps.Step> =>
  text === undefined ? Steps.of(text) : of(text).steps
