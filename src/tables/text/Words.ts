/**
 * Lists the names, keywords and operators in SQL or PL/pgSQL, with guesses at each name's role. It is a tokenizer
 * without a grammar: in `select f(x) from app.todos`, `f` is a call, and `todos` may be a table and has the qualifier
 * `app`. Callers look these words up in the catalog, to find every table and function that a statement may use.
 */
import * as TimeWords from "./TimeWords.ts"
import * as Tokens from "./Tokens.ts"

/**
 * An argument of a call, by which callers rule out overloads of the function. It is `typed` if it has a type of its
 * own. A string, a null, a row and an argument by name are `untyped`, since they may fit a parameter of any type. So
 * may a `placeholder` such as `$1`, unless it stands in a function's body.
 */
export type Argument = "typed" | "untyped" | "placeholder"

/** A name or a keyword, in the spelling of {@link keyOf}. */
export interface Word {
  readonly text: string
  /** What stands before its dot, if it follows one: a name, or a closing parenthesis. */
  readonly qualifier: string | undefined
  /** Whether a parenthesis follows, as after a function, or after an alias that renames columns. */
  readonly isCall: boolean
  /** The items in that parenthesis. */
  readonly args: ReadonlyArray<Argument>
  /** Whether it stands in quotes, and so is no keyword. */
  readonly isQuoted: boolean
  /** Whether it stands where a table of a `FROM` clause does. */
  readonly mayBeTable: boolean
  /** Whether it stands where a type does: in a cast, or in a list that defines columns. */
  readonly mayBeType: boolean
}

export interface Words {
  readonly words: ReadonlyArray<Word>
  /** Each run of operators' characters. It may hold several operators, as `=-` does. */
  readonly operators: ReadonlyArray<string>
  /** Whether a string has a word that PostgreSQL may read as the present time. */
  readonly namesTime: boolean
  /** Whether a name or a string has Unicode escapes, which hide its spelling. */
  readonly hasEscapes: boolean
  /** Whether it may use a table's columns without naming them: by a star, its name as a value, or a join's alias. */
  readonly hasWholeRows: boolean
}

const [encoder, nameBytes] = [new TextEncoder(), new Uint8Array(63)]

/**
 * The spelling in which names are compared: in lower case, and cut to 63 bytes as PostgreSQL cuts them. A UTF-16 unit
 * takes three bytes at most, so a name of under 21 units needs no cut.
 */
export const keyOf = (name: string): string =>
  (name.length < 21 ? name : name.slice(0, encoder.encodeInto(name, nameBytes).read)).toLowerCase()

/** Matches a name (group 1), an operator (group 2), a number, or any other character. */
const tokenPattern = /([a-z_\x80-\uffff][\w$\x80-\uffff]*)|([-+*/<>=~!@#%^&|`?]+|::)|\d+\.?|\S/gi

const [beforeTable, afterTables] = [
  /^(?:from|join|only|table)$/,
  /^(?:select|values|where|group|having|window|order|limit|offset|for)$/
]

/** The reserved words that may stand where a table or its alias does. */
const reserved =
  /^(?:select|lateral|only|where|on|using|join|left|right|full|inner|cross|group|having|order|limit|offset|union)$/

const isReserved = ({ isQuoted, text }: Word) => !isQuoted && reserved.test(text)

/** Words after which the name of a table is a value, or stands for all its columns. */
const ofWholeRows = /\btable\b|\bnatural\b|\bdistinct\s+from\b|\.\s*"?(?:row_)?to_json/i

type Name = { -readonly [Field in keyof Word]: Word[Field] }

/** A name or a keyword is kept as its {@link Word}, and any other token as a string. */
type Token = Name | string | undefined

const isKeyword = (token: Token, keywords: RegExp) =>
  typeof token === "object" && !token.isQuoted && token.qualifier === undefined && keywords.test(token.text)

/** Where the reader is: after which two tokens, and inside which brackets. */
class Position {
  before: Token
  last: Token
  /** The innermost open bracket: the token that precedes it, and whether its text is in a `FROM` clause by now. */
  bracket: { readonly opener: Token; isInFrom: boolean } = { opener: undefined, isInFrom: false }
  readonly outerBrackets: Array<Position["bracket"]> = []
  /** The token that precedes the bracket which was closed last. */
  closedOpener: Token

  push(token: Token): void {
    if (token === "(" || token === "[") {
      this.outerBrackets.push(this.bracket)
      this.bracket = { opener: this.last, isInFrom: this.expectsTable() }
    } else if (token === ")" || token === "]") {
      this.closedOpener = this.bracket.opener
      this.bracket = this.outerBrackets.pop() ?? this.bracket
    } else if (isKeyword(token, beforeTable)) this.bracket.isInFrom = true
    else if (isKeyword(token, afterTables)) this.bracket.isInFrom = false
    this.before = this.last
    this.last = token
  }

  expectsTable(): boolean {
    return isKeyword(this.last, beforeTable) || ((this.last === "," || this.last === "(") && this.bracket.isInFrom)
  }

  /**
   * A type follows `::`. In the parenthesis after a name, it also follows `as` or `returning`, as in `cast(x as int)`,
   * or the first word of an item, as in `t(id int)`.
   */
  expectsType(): boolean {
    const { before, bracket, last } = this
    if (last === "::") return true
    if (typeof last !== "object" || typeof bracket.opener !== "object") return false
    const beginsItem = before === "(" || before === ","
    return isKeyword(last, /^(?:as|returning)$/) || (beginsItem && !isKeyword(last, /^(?:select|distinct|not)$/))
  }
}

/**
 * Classifies the argument that has just ended, by its last token. A bare name is returned as it is: whether it is a
 * column or a whole row is known only when all `FROM` clauses have been read.
 */
const endOfArgument = ({ before, closedOpener, last }: Position): Word | Argument => {
  if (typeof last === "object") {
    if (isKeyword(last, /^null$/) || (typeof before === "object" && before.text === "collate")) return "untyped"
    return last.qualifier === undefined && before !== "::" ? last : "typed"
  }
  if (last === ")") return typeof closedOpener === "object" && closedOpener.text !== "row" ? "typed" : "untyped"
  return /^[\d\]]/.test(last ?? "") ? "typed" : /^\$\d+$/.test(last ?? "") ? "placeholder" : "untyped"
}

/** Finds the calls, and sets their `args` at the end. */
class Calls {
  readonly #argumentEnds = new Map<Token, Array<Word | Argument>>()
  readonly #withNamedArgument = new Set<Token>()
  /** The words in `FROM` clauses, which may stand for whole rows. */
  readonly #rows = new Set<string>()

  onName({ text }: Word, at: Position): void {
    if (at.bracket.isInFrom) this.#rows.add(text)
  }

  onSymbol(symbol: string, at: Position): void {
    if (symbol === "(" && typeof at.last === "object") at.last.isCall = true
    // A named argument is written `name := value` or `name => value`.
    if (symbol === ":" || symbol.startsWith("=>")) this.#withNamedArgument.add(at.bracket.opener)
    if (symbol === "," || (symbol === ")" && at.last !== "("))
      this.#argumentEnds.getOrInsert(at.bracket.opener, []).push(endOfArgument(at))
  }

  end(): void {
    const argumentOf = (end: Word | Argument) =>
      typeof end === "string" ? end : this.#rows.has(end.text) ? "untyped" : "typed"
    for (const [call, ends] of this.#argumentEnds) {
      if (typeof call === "object")
        call.args = ends.map((end) => (this.#withNamedArgument.has(call) ? "untyped" : argumentOf(end)))
    }
  }
}

/** Finds a star, the alias of a whole join, or a table's name as a value, as `t` in `select t from todos t`. */
class WholeRows {
  #hasStar = false
  /** The names and aliases of tables, and the words that may be values by themselves. */
  readonly #tables = new Set<Word>()
  readonly #values = new Set<Word>()
  /** The latest table, or the `as` after one. A name right after it may be its alias. */
  #beforeAlias: Word | undefined
  /** For each depth of brackets, whether the open one may hold a join. */
  readonly #mayJoin = [false]
  #hasClosedJoin = false

  /** `qualifying` is the name before its dot. */
  onName(word: Name, qualifying: Word | undefined, { last, outerBrackets }: Position): void {
    const mayBeAlias = last !== undefined && last === this.#beforeAlias
    if (qualifying !== undefined) for (const some of [this.#tables, this.#values]) some.delete(qualifying)
    if (word.mayBeTable || (mayBeAlias && word.text !== "as")) this.#tables.add(word)
    else if (word.qualifier === undefined && last !== ")" && !isKeyword(last, /^as$/)) this.#values.add(word)
    if ((word.mayBeTable && !isKeyword(word, /^select$/)) || (mayBeAlias && word.text === "as"))
      this.#beforeAlias = word
    // An alias of a whole join, as in `(a join b on …) j`, counts like a star.
    this.#hasStar ||= last === ")" && this.#hasClosedJoin && !isReserved(word)
    if (isKeyword(word, /^(?:select|values)$/)) this.#mayJoin[outerBrackets.length] = false
  }

  onSymbol(symbol: string, at: Position): void {
    // A star after any other word is a multiplication, and one after `(` is that of `count(*)`.
    if (symbol[0] === "*")
      this.#hasStar ||= typeof at.last === "object" ? isKeyword(at.last, /^(?:select|distinct|all)$/) : at.last !== "("
    if (symbol === "(" || symbol === "[") this.#mayJoin.push(at.expectsTable())
    else if (symbol === ")" || symbol === "]") this.#hasClosedJoin = this.#mayJoin.pop() === true
  }

  areFound(): boolean {
    const tables = new Set(this.#tables.values().map((word) => word.text))
    return (
      this.#hasStar || this.#values.values().some((word) => tables.has(word.text) && !word.isCall && !isReserved(word))
    )
  }
}

/** Reads the text in one pass. `calls` and `wholeRows` hear of each token before the position moves past it. */
export const of = (text: string): Words => {
  const words: Array<Word> = []
  const operators = new Set<string>()
  const [at, calls, wholeRows] = [new Position(), new Calls(), new WholeRows()]
  let [namesTime, hasEscapes, codeFrom] = [false, false, 0]

  const addName = (name: string, isQuoted = false) => {
    const qualifying = at.last === "." && typeof at.before === "object" ? at.before : undefined
    const qualifier = at.last !== "." ? undefined : (qualifying?.text ?? ")")
    const mayBeTable = qualifying?.mayBeTable ?? at.expectsTable()
    const mayBeType = qualifying?.mayBeType ?? at.expectsType()
    // Before a dot, a name is a schema's or an alias.
    if (qualifying !== undefined) qualifying.mayBeTable = qualifying.mayBeType = false
    const word = { text: keyOf(name), qualifier, isCall: false, args: [], isQuoted, mayBeTable, mayBeType }
    words.push(word)
    calls.onName(word, at)
    wholeRows.onName(word, qualifying, at)
    at.push(word)
  }
  const addSymbol = (symbol: string) => {
    calls.onSymbol(symbol, at)
    wholeRows.onSymbol(symbol, at)
    at.push(symbol)
  }
  /** Reads the code between two strings, quoted names or comments. */
  const addCode = (end: number) => {
    for (const [whole, name, operator] of text.slice(codeFrom, end).matchAll(tokenPattern)) {
      if (operator !== undefined) operators.add(operator)
      if (name === undefined) addSymbol(whole)
      else addName(name)
    }
  }
  let nameEnd = -1
  // `scan` reports each string, quoted name, comment and placeholder, with its opening (`open`) and its range.
  Tokens.scan(text, (open, start, end) => {
    addCode(start)
    codeFrom = end
    if (open === "--" || open === "/*") return
    hasEscapes ||= /^u&['"]$/i.test(text.slice(Math.max(start - 2, 0), start + 1))
    if (open !== '"') {
      namesTime ||= TimeWords.mayBeTime(text.slice(start + open.length, end))
      return at.push(open)
    }
    const name = text.slice(start + 1, end - 1)
    // A doubled quote ends one token and begins the next.
    if (start === nameEnd && typeof at.last === "object") at.last.text = keyOf(`${at.last.text}"${name}`)
    else addName(name, true)
    nameEnd = end
  })
  addCode(text.length)
  calls.end()
  const hasWholeRows = ofWholeRows.test(text) || wholeRows.areFound()
  return { words, operators: [...operators], namesTime, hasEscapes, hasWholeRows }
}
