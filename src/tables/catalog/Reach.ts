/**
 * Computes a statement's **reach**: every table, view and function that it may use, found by looking its words up in
 * the catalog and following the definitions of views, policies, operators and functions.
 *
 * Take `select total(id) from orders`, where the function `total` reads `items`. The plan shows only `orders`. So
 * `items` is **hidden**, and any change of it invalidates the result. If `total` were volatile, or ran dynamic SQL, the
 * reach would have a **refusal**: a reason not to cache the result.
 *
 * The planner may also **fold** a call of an immutable function: it runs the call once, and puts the result into the
 * plan as a constant. If the function is not truly immutable, such a plan is right only at the time that it is made,
 * and may lack scans. So all tables count as hidden if a folded call reads a table, the session's state, or a routine
 * without a source, and also if the parser may turn a string such as `'today'` into a constant.
 */
import * as Refusal from "../Refusal.ts"
import * as SessionChanges from "../text/SessionChanges.ts"
import * as Setters from "../text/Setters.ts"
import * as Words from "../text/Words.ts"
import * as Builtins from "./Builtins.ts"
import type { Catalog } from "./Catalog.ts"
import * as Overloads from "./Overloads.ts"
import type { Relation, Routine } from "./Relations.ts"
import type { Trait } from "./Types.ts"

export interface Reach {
  /** The names and keywords in the statement, and in all definitions that it reaches. */
  readonly words: Set<string>
  /** The words that stand before a parenthesis. */
  readonly calls: Set<string>
  /**
   * The words that name a relation, a called function, or a type with a trait. The result depends on the definitions of
   * these, so DDL on any of them ends it.
   */
  readonly definitions: Set<string>
  /** The tables and views that its words may name. */
  readonly relations: Set<Relation>
  /** The users' functions and procedures that it may call. */
  readonly routines: Set<Routine>
  /**
   * The traits of the types that it names, or that its functions and operators use. A **trait** says that a cast to the
   * type may change a value, or that its collation calls different texts equal, so that `name = 'a'` may match other
   * values too.
   */
  readonly traits: Set<Trait>
  /** The tables that it may read although the plan does not show how. */
  readonly hidden: Set<Relation>
  /** The schemas that each function which it calls adds to the `search_path`. */
  readonly paths: Set<string>
  // An update of a column that the statement does not use leaves its result cached. The next three flags warn of uses
  // that the plan or the words may not show.
  /** Whether it may use a column without naming it, as by `*`. */
  hasWholeRows: boolean
  /** Whether a limit or a window's frame may be computed from a column. Plans do not print these bounds. */
  hasComputedBound: boolean
  /** Whether it may compare a value with a subquery's rows, as by `in`. Plans print that only from PostgreSQL 17 on. */
  comparesWithSubquery: boolean
  /** Whether its plan may hold a folded value that depends on the server's settings, such as its time zone. */
  mayFoldSettings: boolean
  /** What reads the present time, if anything does, such as `now()`. */
  time: string | undefined
  refusal: Refusal.Refusal | undefined
  /** What the routines that it calls may change in its session, such as a setting. */
  readonly changes: Array<SessionChanges.Change>
}

/** The function in whose code a text stands, and whether the planner may fold its call, or a call around that. */
interface Caller {
  readonly name: string
  readonly isFolded: boolean
}

/**
 * Whether a word may call a routine: as `f(x)`, or like a column, as `t.f` or `(x).f`. `qualifier` is what stands
 * before the dot, and `isOwn` means "not built in". A procedure needs a `CALL` in the text (`hasCall`).
 */
const mayCall = ({ isCall, qualifier }: Words.Word, { isOwn, isProcedure, takesRow }: Routine, hasCall: boolean) =>
  isProcedure ? isCall && hasCall : isCall || (isOwn && (qualifier === ")" || (qualifier !== undefined && takesRow)))

/** The function `set_limit` of `pg_trgm` changes what an operator finds. */
const changeBySetLimit: SessionChanges.Change = {
  _tag: "Set",
  name: SessionChanges.unknownName,
  value: undefined,
  isLocal: false
}

const anyBound = /\b(?:limit|offset|fetch|preceding|following)\b/i

/** A bound that may be more than a number or a placeholder. */
const computedBound = new RegExp(String.raw`${anyBound.source}(?!\s+\$?\d+\s*(?:[);]|$|(?:limit|offset)\b))`, "i")

/**
 * A keyword that may compare a value with a subquery's rows. It does not before a list of values, an array or the next
 * branch of a union.
 */
const testKeyword = /\b(?:in|any|some|all)\b(?!\s*\(\s*(?:\$?\d|'|array\b)|\s+select\b)|\brow\b/i

const sessionWord = /^(?:current_\w+|session_user|pg_has_role|localtime\w*)$/

/** A call whose routine is visited once it `mayRun`. That may turn true as more of the statement is seen. */
interface Candidate {
  readonly routine: Routine
  readonly caller: Caller | undefined
  readonly mayRun: () => boolean
}

/** Computes one reach. A `caller` is undefined for a text outside any function. */
class Search {
  readonly #reach: Reach = {
    words: new Set(),
    calls: new Set(),
    definitions: new Set(),
    relations: new Set(),
    routines: new Set(),
    traits: new Set(),
    hidden: new Set(),
    paths: new Set(),
    hasWholeRows: false,
    hasComputedBound: false,
    comparesWithSubquery: false,
    mayFoldSettings: false,
    time: undefined,
    refusal: undefined,
    changes: []
  }
  readonly #catalog: Catalog
  /** Whether a schema is on the `search_path`. */
  readonly #isSearched: (schema: string) => boolean
  readonly #hasNoTimeLiteral: boolean
  /** The tables that are used outside any function, and so normally appear in the plan. */
  readonly #plainTables = new Set<Relation>()
  readonly #visitedTexts = new Set<string>()
  readonly #visitedSources = new Set<string>()
  #hasFoldedValue = false
  /**
   * One volatile overload must not keep all calls of its name out of the cache. So an overload is ruled out if nothing
   * that has been seen can give a value of its parameters' types.
   */
  readonly #seen = { words: this.#reach.words, operators: new Set<string>(), types: new Set<number>() }
  readonly #usageOf = (type: number) => this.#catalog.usageOf(type)
  readonly #candidates = new Set<Candidate>()

  constructor(catalog: Catalog, isSearched: (schema: string) => boolean, hasNoTimeLiteral = false) {
    this.#catalog = catalog
    this.#isSearched = isSearched
    this.#hasNoTimeLiteral = hasNoTimeLiteral
  }

  /** `types` are the oids of the parameters' types. */
  run(statement: string, types: ReadonlyArray<number>): Reach {
    for (const type of types) this.#seen.types.add(type)
    this.#visitText(statement, undefined)
    // Visiting one routine adds words and types that may let another run, so this repeats until nothing is added.
    for (let hasGrown = true; hasGrown;) {
      hasGrown = false
      for (const candidate of this.#candidates) {
        if (!candidate.mayRun()) continue
        hasGrown = this.#candidates.delete(candidate)
        this.#visitRoutine(candidate)
      }
    }
    if (this.#hasFoldedValue) for (const relation of this.#plainTables) this.#reach.hidden.add(relation)
    return this.#reach
  }

  #refuse(which: Refusal.Case, subject?: string): void {
    this.#reach.refusal ??= Refusal.make(which, subject)
  }

  /** Notes that some code reads what may change. In a folded call, the plan then holds a value that may be outdated. */
  #onChangingInput(caller: Caller | undefined): void {
    this.#hasFoldedValue ||= caller?.isFolded === true
  }

  /** Adds what an SQL text uses: the statement, or the definition of a view, a policy or a function. */
  #visitText(text: string, caller: Caller | undefined): void {
    const [reach, key] = [this.#reach, `${caller?.isFolded} ${text}`]
    if (this.#visitedTexts.has(key)) return
    this.#visitedTexts.add(key)
    const { hasEscapes, hasWholeRows, namesTime, operators, words } = Words.of(text)
    reach.hasWholeRows ||= hasWholeRows
    // In a function, a placeholder is an argument, which may be a caller's column.
    reach.hasComputedBound ||= (caller === undefined ? computedBound : anyBound).test(text)
    reach.comparesWithSubquery ||= testKeyword.test(text)
    // Unicode escapes hide how a name is spelled, so it cannot be looked up.
    if (hasEscapes) this.#refuse("unplanned/escapes")
    if (namesTime && !this.#hasNoTimeLiteral) {
      reach.time ??= "a text such as 'now'"
      this.#hasFoldedValue = true
    }
    const hasCall = words.some((word) => word.text === "call")
    for (const word of words) {
      reach.words.add(word.text)
      if (word.isCall) reach.calls.add(word.text)
      this.#checkKeyword(word, caller)
      this.#addCalls(word, words, hasCall, caller)
      this.#addTraits(word)
      for (const relation of this.#catalog.relationsOf(word.text))
        if (this.#mayName(word, relation)) this.#visitRelation(relation, caller)
    }
    // Each item is a run of operator characters, and may hold several operators, as `=-` does. `""` is how the catalog
    // query spells an implicit cast, which any text may use.
    this.#addOperators([...operators, ...words.flatMap(({ text }) => operatorsOfKeyword.get(text) ?? []), ""], caller)
  }

  #checkKeyword({ isQuoted, qualifier, text }: Words.Word, caller: Caller | undefined): void {
    // After a table's name and a dot, a word such as `current_date` is a column.
    if (Builtins.timeKeyword.test(text) && !isQuoted && (qualifier ?? ")") === ")") this.#reach.time ??= text
    if (Builtins.physicalColumn.test(text)) this.#refuse("untracked", `the system column ${text}`)
    if (text === "information_schema") this.#refuse("untracked", "the information schema")
    if (text === "tablesample") this.#refuse("untracked", "a random sample")
    if (text === "execute" && caller !== undefined) this.#refuse("opaque/dynamic", caller.name)
    if (sessionWord.test(text)) this.#onChangingInput(caller)
  }

  /** Makes a candidate of each routine that a word may call. `words` are those of the text in which it stands. */
  #addCalls(word: Words.Word, words: ReadonlyArray<Words.Word>, hasCall: boolean, caller: Caller | undefined): void {
    for (const routine of this.#catalog.routinesOf(word.text)) {
      // With two arguments, PostgreSQL's `age` is immutable.
      const isImmutable = !routine.isOwn && word.text === "age" && word.args.length >= 2
      if (isImmutable || !mayCall(word, routine, hasCall)) continue
      // The name counts even if this overload is ruled out, since DDL may replace it by one that does run.
      if (routine.isOwn) this.#reach.definitions.add(word.text)
      this.#candidates.add({ routine, caller, mayRun: () => this.#mayResolve(routine, word, words, caller) })
    }
  }

  #mayResolve({ signature }: Routine, word: Words.Word, words: ReadonlyArray<Words.Word>, caller: Caller | undefined) {
    if (signature === null) return true
    // Only a `typed` argument can rule an overload out. A string or a placeholder fits any type, but in a function's
    // code, `$1` has the type of that function's parameter.
    const argTypes = word.args.map((one) => (one === "placeholder" && caller !== undefined ? "typed" : one))
    if (word.isCall) return Overloads.mayResolve(signature, argTypes, this.#usageOf, this.#seen)
    // `t.geometry` may mean `geometry(t)`, and if `t` is a subquery's row, it fits any type. But PostgreSQL prefers a
    // column of that name, so if there seems to be one, the argument counts as typed.
    const isColumn =
      words.some(({ isCall, qualifier, text }) => text === word.text && !isCall && qualifier === undefined) ||
      this.#reach.relations.values().some(({ names }) => names?.some((name) => Words.keyOf(name) === word.text))
    return Overloads.mayResolve(signature, [isColumn ? "typed" : "untyped"], this.#usageOf, this.#seen)
  }

  /** A carrier is a type with a trait, or a function that takes or gives such a type. */
  #addTraits({ isCall, mayBeType, qualifier, text }: Words.Word): void {
    for (const { kind, trait } of this.#catalog.carriersOf(text)) {
      // A function of a row can be called like a column.
      if (!isCall && !(kind === "type" ? mayBeType : qualifier !== undefined)) continue
      this.#reach.traits.add(trait)
      this.#reach.definitions.add(text)
    }
  }

  #addOperators(runs: ReadonlyArray<string>, caller: Caller | undefined): void {
    const [catalog, seen] = [this.#catalog, this.#seen]
    const isSpelled = (operator: string) => runs.some((run) => run.includes(operator))
    for (const { name, trait } of catalog.carryingOperators) if (isSpelled(name)) this.#reach.traits.add(trait)
    for (const run of runs) seen.operators.add(run)
    // A user's operator or cast calls a function. It runs only if there may be a value of its input type (`from`), and
    // for a cast, a use for its result type (`to`).
    for (const { from, routine: name, spelling, to } of catalog.answer.operators ?? []) {
      if (!isSpelled(spelling)) continue
      const mayRun = () =>
        Overloads.mayHave(catalog.usageOf(from), seen) && Overloads.mayNeed(catalog.usageOf(to), seen)
      for (const routine of catalog.routinesOf(Words.keyOf(name))) this.#candidates.add({ routine, caller, mayRun })
    }
  }

  #mayName({ mayBeTable, qualifier }: Words.Word, { isOfExtension, schema }: Relation): boolean {
    // PostGIS puts tables on the `search_path` that are called like columns, such as `state` and `place`.
    if (isOfExtension && !mayBeTable) return false
    return qualifier === undefined ? this.#isSearched(schema) : qualifier === Words.keyOf(schema)
  }

  #visitRelation(relation: Relation, caller: Caller | undefined) {
    this.#reach.definitions.add(Words.keyOf(relation.name))
    if (relation.schema === "pg_catalog") return this.#refuse("untracked", `the system catalog ${relation.name}`)
    this.#reach.relations.add(relation)
    this.#onChangingInput(caller)
    if (relation.policies !== null) this.#visitText(relation.policies, caller)
    if (relation.view !== null) this.#visitText(relation.view, caller)
    else (caller === undefined ? this.#plainTables : this.#reach.hidden).add(relation)
  }

  /**
   * Only code in SQL or PL/pgSQL has a `source`. The `volatility` is `i` (immutable), `s` (stable) or `v` (volatile).
   */
  #visitRoutine({ caller, routine }: Candidate): void {
    const { isOwn, name, path, source, takesRow, volatility } = routine
    const [reach, isFolded] = [this.#reach, caller?.isFolded === true]
    reach.hasWholeRows ||= takesRow
    reach.paths.add(path)
    if (isOwn) reach.definitions.add(Words.keyOf(name))
    if (isOwn) reach.routines.add(routine)
    // A user's routine without a source does not count here, since it is either harmless or refused.
    reach.mayFoldSettings ||= isFolded && volatility !== "i" && (!isOwn || source !== null)
    // The harmless functions are known to read no data.
    if (isOwn ? source === null && Builtins.harmlessInC.test(name) : Builtins.harmless.test(name)) return
    for (const type of routine.types) this.#seen.types.add(type)
    if (!isOwn && Builtins.timeFunction.test(name)) reach.time ??= `${name}()`
    else if (volatility === "v") this.#refuse(source === null ? "effect" : "volatile", name)
    else if (source === null) this.#refuse("opaque", name)
    if (name === "set_limit") reach.changes.push(changeBySetLimit)
    if (source === null) this.#onChangingInput(caller)
    else {
      if (!this.#visitedSources.has(source)) reach.changes.push(...Setters.changesOf(source))
      this.#visitedSources.add(source)
      this.#visitText(source, { name, isFolded: isFolded || volatility === "i" })
    }
  }
}

/** What a statement may reach under any `search_path`. */
export const of = (catalog: Catalog, statement: string, types: ReadonlyArray<number> = []): Reach =>
  new Search(catalog, () => true).run(statement, types)

/**
 * What it reaches if its session searches these schemas, and its functions their own. `hasNoTimeLiteral` says that the
 * parser is known to read none of its strings as a time.
 */
export const within = (
  catalog: Catalog,
  statement: string,
  schemas: ReadonlyArray<string>,
  types: ReadonlyArray<number> = [],
  hasNoTimeLiteral = false
): Reach => {
  // The catalog's texts of views and policies omit the schemas on the cache's own `search_path` (`answer.schemas`).
  const searched = [...schemas, ...catalog.answer.schemas, ...of(catalog, statement, types).paths].join(" ")
  // A name may have quotes and escapes in a setting, so only a plain one is looked for.
  const isSearched = (schema: string) => /\W/.test(schema) || new RegExp(`\\b${schema}\\b`, "i").test(searched)
  return new Search(catalog, isSearched, hasNoTimeLiteral).run(statement, types)
}

const operatorsOfKeyword: ReadonlyMap<string, string> = new Map([
  ...["in", "using", "natural", "case", "nullif", "distinct"].map((word) => [word, "= <>"] as const),
  ["between", "<= >="],
  ["like", "!~~"],
  ["ilike", "!~~*"],
  ["similar", "!~"],
  ["cast", "::"]
])
