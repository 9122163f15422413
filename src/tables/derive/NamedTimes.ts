/**
 * Tells whether a text such as `today` becomes a time, so that the query's result changes without a write, or stays a
 * text, as a slug or a search term does. There are three ways from a text to a time:
 *
 * - The parser turns a literal into a constant, which the plan shows without its word. So PostgreSQL is asked to
 *   prepare the statement with other words, and refuses if one of them has to be a time.
 * - A placeholder has a type that holds times.
 * - The statement converts a text as it runs: by a cast that the plan shows, or by a function or a type that hides it.
 *
 * A cast may get just a part of a text, so with a cast, any such word counts (`hasTimeWord`), even in `buy-now`.
 * Otherwise only a word that PostgreSQL would read on its own does (`mayBeTime`).
 */
import * as Effect from "effect/Effect"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Node } from "../plan/Nodes.ts"
import * as TimeCasts from "../plan/TimeCasts.ts"
import type { Shape } from "../text/Shape.ts"
import * as TimeWords from "../text/TimeWords.ts"
import type * as PlanFunction from "./PlanFunction.ts"

/** How the parameters of a statement may become times. */
export interface Parameters {
  /** Whether it casts an expression to a time, which may take any part of a text. */
  readonly hasCast: boolean
  /** For each placeholder, whether its value is sure to stay a text. */
  readonly areTexts: ReadonlyArray<boolean | null>
}

export const unknown: Parameters = { hasCast: false, areTexts: [] }

/** An SQL condition for whether the type with this oid holds only texts, and never reads one as a time. */
export const isTextType = (oid: string): string =>
  `(select typcategory in ('S', 'E') or typname ~ '^(jsonb?|xml|bytea|hstore|tsquery|tsvector|ltree|lquery)$'
    from pg_type as text_type where text_type.oid = ${oid})`

/** Whether no literal of a statement is a time such as `'today'`. `prepare` has PostgreSQL parse another text. */
export const hasOnlyTexts = (
  text: string,
  prepare: (text: string) => Effect.Effect<unknown, PlanFunction.Failure>
): Effect.Effect<boolean, PlanFunction.Failure> => {
  // This turns `'today'` into `'xtoday'`, which is still a valid text, but no time.
  const withBrokenTimes = TimeWords.withBrokenTimes(text)
  if (withBrokenTimes === text) return Effect.succeed(true)
  return Effect.matchEffect(prepare(withBrokenTimes), {
    // The SQLSTATE classes 22 and 42 have the errors for an invalid value or type.
    onFailure: (failure) => (/^(?:22|42)/.test(failure.code) ? Effect.succeed(false) : Effect.fail(failure)),
    onSuccess: () => Effect.succeed(true)
  })
}

/**
 * Whether a statement calls a user's function in SQL or PL/pgSQL, whose casts no plan shows. Its `Reach` lists the
 * names that it uses, also through views and functions. `isOwn` means that a function is not built in.
 */
export const callsCode = (catalog: Catalog, { definitions }: Reach): boolean =>
  definitions.values().some((word) => catalog.routinesOf(word).some(({ isOwn, source }) => isOwn && source !== null))

/** Matches the functions of PostgreSQL that parse a text into any type. */
const parsers = /^(?:\w*(?:populate|to)_record(?:set)?|json_(?:table|value|query)|xmltable|\w+_in)$/

/**
 * Checks the plan `root` for the third way, a conversion as the statement runs. `areTexts` has {@link isTextType} for
 * each placeholder, which proves nothing if there is a conversion. `hasLiteral` says that a constant may become a time.
 */
export const of = (
  catalog: Catalog,
  reach: Reach,
  root: Node,
  areTexts: Parameters["areTexts"]
): Parameters & { readonly hasLiteral: boolean } => {
  const hasCast = TimeCasts.castsParameterOrConstant(root)
  const converts =
    hasCast ||
    TimeCasts.hasUnknownCast(root) ||
    callsCode(catalog, reach) ||
    reach.calls.values().some((word) => parsers.test(word))
  const strings = converts ? TimeCasts.expressionsOf(root).flatMap((text) => text.match(/'[^']*'/g) ?? []) : []
  return {
    hasCast,
    areTexts: converts ? [] : areTexts,
    hasLiteral: strings.some(hasCast ? TimeWords.hasTimeWord : TimeWords.mayBeTime)
  }
}

/** No parameter is nested deeper, unless it has a cycle. */
const maxDepth = 8

const hasText = (value: unknown, test: (text: string) => boolean, depth = 0): boolean => {
  if (typeof value === "string") return test(value)
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || depth === maxDepth) return false
  return Object.values(value).some((part) => hasText(part, test, depth + 1))
}

/**
 * Whether a parameter has a word such as `today`, and its placeholder is not sure to stay a text. `slots` has the range
 * of parameters that each placeholder stands for, since the whole list of an `IN` shares placeholders.
 */
export const mayHaveTimeParameter = (
  values: ReadonlyArray<unknown>,
  { slots }: Shape,
  { areTexts, hasCast }: Parameters
): boolean =>
  values.some(
    (value, at) =>
      hasText(value, hasCast ? TimeWords.hasTimeWord : TimeWords.mayBeTime) &&
      areTexts[slots.findIndex(([first, last]) => first <= at && at <= last)] !== true
  )
