/**
 * Computes a statement's **reach**: every table, view and function that it may use, found by looking its words up in
 * the catalog and following the definitions of views, policies, operators and functions.
 *
 * Take `select total(id) from orders`, where the function `total` reads `items`. The plan shows only `orders`. So
 * `items` is **hidden**, and any change of it invalidates the result. If `total` were volatile, or ran dynamic SQL, the
 * reach would have a **refusal**: a reason not to cache the result.
 *
 * The planner may also **fold** a call of an immutable function: it runs the call once, and puts the result into the
 * plan as a constant. If the function is not truly immutable, such a plan is right only at the time that it is made.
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
   * type may change a value, or that its collation calls different texts equal. A condition such as `name = 'a'` may
   * then match rows with other values too.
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
  hasBounds: boolean
  /** Whether it may compare a value with a subquery's rows, as by `in`. Plans print that only from PostgreSQL 17 on. */
  hasTests: boolean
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

/**
 * Computes the reach. `types` are the oids of the parameters' types, and `isSearched` says whether a schema is on the
 * `search_path`. With `hasNoTimeLiteral`, a string such as `'now'` is known not to be read as a time.
 */
const follow = (
  catalog: Catalog,
  statement: string,
  types: ReadonlyArray<number>,
  isSearched: (schema: string) => boolean,
  hasNoTimeLiteral = false
): Reach => {
  const reach: Reach = {
    words: new Set(),
    calls: new Set(),
    definitions: new Set(),
    relations: new Set(),
    routines: new Set(),
    traits: new Set(),
    hidden: new Set(),
    paths: new Set(),
    hasWholeRows: false,
    hasBounds: false,
    hasTests: false,
    mayFoldSettings: false,
    time: undefined,
    refusal: undefined,
    changes: []
  }
  // The tables that are used outside any function, and so normally appear in the plan.
  const namedTables = new Set<Relation>()
  const [visited, sources] = [new Set<string>(), new Set<string | null>()]
  // True if the plan may hold a value that was right only when it was made, and may lack scans because of that.
  let hasFoldedValue = false
  // One volatile overload must not keep all calls of its name out of the cache. So an overload is ruled out if nothing
  // `seen` so far can give a value of its parameters' types. `usageOf` lists what can give or take a value of a type.
  const seen = { words: reach.words, operators: new Set<string>(), types: new Set(types) }
  const usageOf = (type: number) => catalog.usageOf(type)
  // The routines that await a visit, each keyed by a test of whether it may run, which may turn true as `seen` grows.
  const undecided = new Map<() => boolean, readonly [Routine, Caller | undefined]>()
  const refuse = (which: Refusal.Case, subject?: string) => {
    reach.refusal ??= Refusal.make(which, subject)
  }

  const visitRoutine = (routine: Routine, caller: Caller | undefined) => {
    const { isOwn, name, path, source, takesRow, volatility } = routine
    reach.hasWholeRows ||= takesRow
    reach.paths.add(path)
    if (isOwn) reach.definitions.add(Words.keyOf(name))
    if (isOwn) reach.routines.add(routine)
    // The volatility is `i` for immutable, `s` for stable, or `v` for volatile.
    reach.mayFoldSettings ||= caller?.isFolded === true && volatility !== "i" && (!isOwn || source !== null)
    // Only code in SQL or PL/pgSQL has a `source`. Of the rest, the harmless functions are known to read no data.
    if (isOwn ? source === null && Builtins.harmlessInC.test(name) : Builtins.harmless.test(name)) return
    // Without a source, what a folded call reads is unknown. Code with a source is judged by what it reaches.
    hasFoldedValue ||= caller?.isFolded === true && source === null
    for (const type of routine.types) seen.types.add(type)
    if (!isOwn && Builtins.timeFunction.test(name)) reach.time ??= `${name}()`
    else if (volatility === "v") refuse(source === null ? "effect" : "volatile", name)
    else if (source === null) refuse("opaque", name)
    if (name === "set_limit") reach.changes.push(changeBySetLimit)
    if (source !== null && !sources.has(source)) reach.changes.push(...Setters.changesOf(source))
    sources.add(source)
    if (source !== null) visit(source, { name, isFolded: volatility === "i" || caller?.isFolded === true })
  }

  /** Whether a word may resolve to this overload. `words` are those of the text in which the word stands. */
  const mayResolve = (
    { signature }: Routine,
    word: Words.Word,
    words: ReadonlyArray<Words.Word>,
    isInFunction: boolean
  ) => {
    if (signature === null) return true
    // Only a `typed` argument can rule an overload out. A string or a placeholder fits any type, but in a function's
    // code, `$1` has the type of that function's parameter.
    const argTypes = word.args.map((one) => (one === "placeholder" && isInFunction ? "typed" : one))
    if (word.isCall) return Overloads.mayResolve(signature, argTypes, usageOf, seen)
    // `t.geometry` may mean `geometry(t)`, and if `t` is a subquery's row, it fits any type. But PostgreSQL prefers a
    // column of that name, so if there seems to be one, the argument counts as typed.
    const isColumn =
      words.some(({ isCall, qualifier, text }) => text === word.text && !isCall && qualifier === undefined) ||
      reach.relations.values().some(({ names }) => names?.some((name) => Words.keyOf(name) === word.text))
    return Overloads.mayResolve(signature, [isColumn ? "typed" : "untyped"], usageOf, seen)
  }

  const visitRelation = (relation: Relation, caller: Caller | undefined) => {
    reach.definitions.add(Words.keyOf(relation.name))
    if (relation.schema === "pg_catalog") return refuse("untracked", `the system catalog ${relation.name}`)
    reach.relations.add(relation)
    hasFoldedValue ||= caller?.isFolded === true
    if (relation.policies !== null) visit(relation.policies, caller)
    if (relation.view !== null) visit(relation.view, caller)
    else (caller === undefined ? namedTables : reach.hidden).add(relation)
  }

  /** Adds what an SQL text uses: the statement, or the definition of a view, a policy or a function. */
  const visit = (text: string, caller: Caller | undefined): void => {
    const key = `${caller?.isFolded} ${text}`
    if (visited.has(key)) return
    visited.add(key)
    const { hasEscapes, hasWholeRows, namesTime, operators, words } = Words.of(text)
    reach.hasWholeRows ||= hasWholeRows
    // In a function, a placeholder is an argument, which may be a caller's column.
    reach.hasBounds ||= (caller === undefined ? computedBound : anyBound).test(text)
    reach.hasTests ||= testKeyword.test(text)
    // Unicode escapes hide how a name is spelled, so it cannot be looked up.
    if (hasEscapes) refuse("unplanned/escapes")
    if (namesTime && !hasNoTimeLiteral) reach.time ??= "a text such as 'now'"
    // The parser turns `'today'::date` into a constant.
    hasFoldedValue ||= namesTime && !hasNoTimeLiteral
    const hasCall = words.some((word) => word.text === "call")
    for (const word of words) {
      const { args, isCall, isQuoted, mayBeTable, mayBeType, qualifier, text } = word
      reach.words.add(text)
      if (isCall) reach.calls.add(text)
      // After a table's name and a dot, a word such as `current_date` is a column.
      if (Builtins.timeKeyword.test(text) && !isQuoted && (qualifier ?? ")") === ")") reach.time ??= text
      if (Builtins.physicalColumn.test(text)) refuse("untracked", `the system column ${text}`)
      if (text === "information_schema") refuse("untracked", "the information schema")
      if (text === "tablesample") refuse("untracked", "a random sample")
      if (text === "execute" && caller !== undefined) refuse("opaque/dynamic", caller.name)
      hasFoldedValue ||=
        caller?.isFolded === true && /^(?:current_\w+|session_user|pg_has_role|localtime\w*)$/.test(text)
      // With two arguments, PostgreSQL's `age` is immutable.
      const routines = catalog.routinesOf(text).filter(({ isOwn }) => isOwn || text !== "age" || args.length < 2)
      for (const routine of routines) {
        if (!mayCall(word, routine, hasCall)) continue
        // The name counts even if this overload is ruled out, since DDL may replace it by one that does run.
        if (routine.isOwn) reach.definitions.add(text)
        undecided.set(() => mayResolve(routine, word, words, caller !== undefined), [routine, caller])
      }
      // A carrier is a type with a trait, or a function that takes or gives such a type.
      for (const { kind, trait } of catalog.carriersOf(text)) {
        // A function of a row can be called like a column.
        if (!isCall && !(kind === "type" ? mayBeType : qualifier !== undefined)) continue
        reach.traits.add(trait)
        reach.definitions.add(text)
      }
      for (const relation of catalog.relationsOf(text)) {
        const { isOfExtension, schema } = relation
        // PostGIS puts tables on the `search_path` that are called like columns, such as `state` and `place`.
        if (isOfExtension && !mayBeTable) continue
        if (qualifier === undefined ? isSearched(schema) : qualifier === Words.keyOf(schema))
          visitRelation(relation, caller)
      }
    }
    // Each item is a run of operator characters, and may hold several operators, as `=-` does. `""` is how the catalog
    // query spells an implicit cast, which any text may use.
    const spelled = [...operators, ...words.flatMap(({ text }) => operatorsOfKeyword.get(text) ?? []), ""]
    for (const { name, trait } of catalog.carryingOperators)
      if (spelled.some((run) => run.includes(name))) reach.traits.add(trait)
    for (const run of spelled) seen.operators.add(run)
    // A user's operator or cast calls a function. It runs only if there may be a value of its input type (`from`), and
    // for a cast, a use for its result type (`to`).
    for (const { from, routine: name, spelling, to } of catalog.answer.operators ?? []) {
      if (!spelled.some((run) => run.includes(spelling))) continue
      for (const routine of catalog.routinesOf(Words.keyOf(name)))
        undecided.set(
          () => Overloads.mayHave(usageOf(from), seen) && Overloads.mayNeed(usageOf(to), seen),
          [routine, caller]
        )
    }
  }

  visit(statement, undefined)
  // Visiting one routine adds words and types that may let another run, so this repeats until nothing is added.
  for (let hasGrown = true; hasGrown;) {
    hasGrown = false
    for (const [mayRun, [routine, caller]] of undecided) {
      if (!mayRun()) continue
      hasGrown = undecided.delete(mayRun)
      visitRoutine(routine, caller)
    }
  }
  // With another folded value the plan might scan other rows, so any change of these tables has to count.
  if (hasFoldedValue) for (const relation of namedTables) reach.hidden.add(relation)
  return reach
}

/** What a statement may reach under any `search_path`. */
export const of = (catalog: Catalog, statement: string, types: ReadonlyArray<number> = []): Reach =>
  follow(catalog, statement, types, () => true)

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
  return follow(
    catalog,
    statement,
    types,
    (schema) => /\W/.test(schema) || new RegExp(`\\b${schema}\\b`, "i").test(searched),
    hasNoTimeLiteral
  )
}

/** The operators for which a keyword may stand. */
const operatorsOfKeyword: ReadonlyMap<string, string> = new Map([
  ...["in", "using", "natural", "case", "nullif", "distinct"].map((word) => [word, "= <>"] as const),
  ["between", "<= >="],
  ["like", "!~~"],
  ["ilike", "!~~*"],
  ["similar", "!~"],
  ["cast", "::"]
])
