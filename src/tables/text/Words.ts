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

/** The spelling in which names are compared: cut as PostgreSQL cuts them, and in lower case. */
export const keyOf = (name: string): string =>
  (name.length < 21 ? name : name.slice(0, encoder.encodeInto(name, nameBytes).read)).toLowerCase()

/** Matches a name (group 1), an operator (group 2), a number, or any other character. */
const token = /([a-z_\x80-\uffff][\w$\x80-\uffff]*)|([-+*/<>=~!@#%^&|`?]+|::)|\d+\.?|\S/gi

/** The keywords that a table follows, and those that end a `FROM` clause. */
const [beforeTable, afterTables] = [
  /^(?:from|join|only|table)$/,
  /^(?:select|values|where|group|having|window|order|limit|offset|for)$/
]

/** The reserved words that may stand where a table or its alias does. */
const keyword =
  /^(?:select|lateral|only|where|on|using|join|left|right|full|inner|cross|group|having|order|limit|offset|union)$/

/** Words after which the name of a table is a value, or stands for all its columns. */
const ofWholeRows = /\btable\b|\bnatural\b|\bdistinct\s+from\b|\.\s*"?(?:row_)?to_json/i

export const of = (text: string): Words => {
  // One pass: `addCode` reads the text between strings and comments, and `addName` guesses each name's role from the
  // two tokens before it and from the open brackets. The arguments of calls are resolved at the end.
  const words: Array<{ -readonly [Field in keyof Word]: Word[Field] }> = []
  type Token = string | (typeof words)[number] | undefined
  const operators = new Set<string>()
  let [hasTime, hasEscapes, codeFrom] = [false, false, 0]
  // The names and aliases of tables, and the words that may be values by themselves. A name that is in both, as `t` in
  // `select t from todos t`, stands for a whole row.
  const [tables, values] = [new Set<Word>(), new Set<Word>()]
  // `isBeforeAlias`: the last token was a table, or the `as` after one, so the next name may be its alias.
  let [usesAllColumns, isBeforeAlias] = [false, false]
  // The last two tokens. A name is kept as its `Word`, and any other token as a string.
  let [before, last]: Array<Token> = []
  const push = (next: Token) => {
    before = last
    last = next
    isBeforeAlias = false
  }
  // What precedes each bracket that is open.
  const openers: Array<Token> = []
  // Whether the text is in a `FROM` clause, outside all brackets and in each that is open.
  const inFrom = [false]
  // Whether each open bracket may hold a join, and whether the one that was closed last did.
  const mayJoin = [false]
  let isAfterJoin = false
  const follows = (keyword: RegExp) =>
    typeof last === "object" && !last.isQuoted && last.qualifier === undefined && keyword.test(last.text)
  const expectsTable = () => follows(beforeTable) || ((last === "," || last === "(") && inFrom.at(-1) === true)
  // A type follows `::`. In the parenthesis after a name, it also follows `as` or `returning`, as in `cast(x as int)`,
  // or the first word of an item, as in `t(id int)`.
  const expectsType = () => {
    if (last === "::") return true
    if (typeof last !== "object" || typeof openers.at(-1) !== "object") return false
    return (
      follows(/^(?:as|returning)$/) || ((before === "(" || before === ",") && !follows(/^(?:select|distinct|not)$/))
    )
  }
  // For each call, the last token of each of its arguments.
  const argumentEnds = new Map<Token, Array<Word | Argument>>()
  // The calls with a named argument, and the words in `FROM` clauses, which may stand for whole rows.
  const [callsWithNames, rows] = [new Set<Token>(), new Set<string>()]
  // What precedes the bracket that was closed last.
  let lastOpener: Token
  // Classifies the argument that has just ended, by its last token. A bare name is returned as it is: whether it is a
  // column or a whole row is known only when all `FROM` clauses have been read.
  const endOfArgument = (): Word | Argument => {
    if (typeof last === "object") {
      if (follows(/^null$/) || (typeof before === "object" && before.text === "collate")) return "untyped"
      return last.qualifier === undefined && before !== "::" ? last : "typed"
    }
    if (last === ")") return typeof lastOpener === "object" && lastOpener.text !== "row" ? "typed" : "untyped"
    return /^[\d\]]/.test(last ?? "") ? "typed" : /^\$\d+$/.test(last ?? "") ? "placeholder" : "untyped"
  }
  const addName = (name: string, isQuoted = false) => {
    const qualifying = last === "." && typeof before === "object" ? before : undefined
    const qualifier = last !== "." ? undefined : (qualifying?.text ?? ")")
    const [mayBeTable, mayBeType] = [qualifying?.mayBeTable ?? expectsTable(), qualifying?.mayBeType ?? expectsType()]
    // Before a dot, a name is a schema's or an alias.
    if (qualifying !== undefined) qualifying.mayBeTable = qualifying.mayBeType = false
    const word = { text: keyOf(name), qualifier, isCall: false, args: [], isQuoted, mayBeTable, mayBeType }
    const mayBeAlias = isBeforeAlias
    if (qualifying !== undefined) for (const some of [tables, values]) some.delete(qualifying)
    if (mayBeTable || (mayBeAlias && word.text !== "as")) tables.add(word)
    else if (qualifier === undefined && last !== ")" && !follows(/^as$/)) values.add(word)
    // An alias of a whole join, as in `(a join b on …) j`, counts like a star.
    usesAllColumns ||= last === ")" && isAfterJoin && (isQuoted || !keyword.test(word.text))
    if (inFrom.at(-1)) rows.add(word.text)
    words.push(word)
    push(word)
    isBeforeAlias = (mayBeTable && !follows(/^select$/)) || (mayBeAlias && word.text === "as")
    if (follows(beforeTable) || follows(afterTables)) inFrom[openers.length] = follows(beforeTable)
    if (follows(/^(?:select|values)$/)) mayJoin[openers.length] = false
  }
  const addCode = (end: number) => {
    for (const [whole, name, operator] of text.slice(codeFrom, end).matchAll(token)) {
      if (operator !== undefined) operators.add(operator)
      // A star after any other word is a multiplication, and one after `(` is that of `count(*)`.
      if (whole[0] === "*")
        usesAllColumns ||= typeof last === "object" ? follows(/^(?:select|distinct|all)$/) : last !== "("
      if (whole === "(" && typeof last === "object") last.isCall = true
      // A named argument is written `name := value` or `name => value`.
      if (whole === ":" || whole.startsWith("=>")) callsWithNames.add(openers.at(-1))
      if (whole === "," || (whole === ")" && last !== "("))
        argumentEnds.getOrInsert(openers.at(-1), []).push(endOfArgument())
      if (whole === "(" || whole === "[") {
        mayJoin.push(expectsTable())
        inFrom.push(expectsTable())
        openers.push(last)
      } else if (whole === ")" || whole === "]") {
        lastOpener = openers.pop()
        isAfterJoin = mayJoin.pop() === true
        inFrom.length = openers.length + 1
      }
      if (name === undefined) push(whole)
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
      hasTime ||= TimeWords.mayBeTime(text.slice(start + open.length, end))
      return push(open)
    }
    const name = text.slice(start + 1, end - 1)
    // A doubled quote ends one token and begins the next.
    if (start === nameEnd && typeof last === "object") last.text = keyOf(`${last.text}"${name}`)
    else addName(name, true)
    nameEnd = end
  })
  addCode(text.length)
  for (const [call, all] of argumentEnds) {
    if (typeof call !== "object") continue
    const argumentOf = (end: Word | Argument) =>
      typeof end === "string" ? end : rows.has(end.text) ? "untyped" : "typed"
    call.args = all.map((end) => (callsWithNames.has(call) ? "untyped" : argumentOf(end)))
  }
  const names = new Set(tables.values().map((word) => word.text))
  const isRow = (word: Word) => names.has(word.text) && !word.isCall && (word.isQuoted || !keyword.test(word.text))
  const hasWholeRows = usesAllColumns || ofWholeRows.test(text) || values.values().some(isRow)
  return { words, operators: [...operators], namesTime: hasTime, hasEscapes, hasWholeRows }
}
