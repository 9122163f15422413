/**
 * Gets the root node of a statement's `EXPLAIN` plan, whose conditions tell which rows a cached result depends on.
 * Before PostgreSQL 17, a plan may not print the comparison (the **test**) of an `IN` or an `EXISTS`, so that the
 * result would depend on more rows. An equivalent statement that shows it is then planned too, for a second root.
 */
import * as Effect from "effect/Effect"
import type { Node } from "../plan/Nodes.ts"
import * as Subqueries from "../plan/Subqueries.ts"
import * as Rewritten from "../text/Rewritten.ts"

export interface Root {
  readonly root: Node
  /** The expressions of the result's columns. */
  readonly output: ReadonlyArray<string>
}

/** The JSON of a plan, and of the facts that came with it, such as the catalog's version. */
export interface Answer {
  readonly plan: string
  readonly facts: string
}

/** Parses a plan, and removes the top node if `Rewritten.asSubquery` has added that. */
const rootOf = ({ plan }: Answer): Root => {
  const top: Node = JSON.parse(plan)[0].Plan
  const [only, ...others] = top.Plans ?? []
  if (top.Alias !== Rewritten.alias || only === undefined || others.length > 0)
    return { root: top, output: top.Output ?? [] }
  const { "Parent Relationship": _, ...root } = only
  return { root, output: root.Output?.slice(0, top.Output?.length ?? 0) ?? [] }
}

/**
 * `explain` asks for the plan of a text. Each of the `roots` tells all that the statement reads, so the caller may pick
 * the better one. `needsTests` is true if the caller uses tests, and its server may hide them.
 */
export const of = Effect.fnUntracedEager(function* <A extends Answer, E>(
  text: string,
  needsTests: boolean,
  explain: (text: string) => Effect.Effect<A, E>
): Effect.fn.Return<A & { readonly roots: readonly [Root, ...Array<Root>] }, E> {
  // With `order by`, a plan's output also has sort columns that the statement does not select. A subquery hides those.
  const ask = (some: string) => explain(/\border\b/i.test(text) ? Rewritten.asSubquery(some) : some)
  const answer = yield* ask(text)
  const first = rootOf(answer)
  if (!needsTests) return { ...answer, roots: [first] }
  // PostgreSQL 12 and 13 print two plans of an `EXISTS`. This drops the hashed one, which lacks the test.
  const root = Subqueries.withoutAlternatives(first.root)
  const printed = Rewritten.withPrintedTests(text)
  const isHidden = printed.text !== text && Subqueries.hidesTest(root, printed.hasIn)
  // PostgreSQL refuses a few of those texts, as for an `IN` of several columns.
  const other = isHidden ? yield* Effect.orElseSucceed(ask(printed.text), () => undefined) : undefined
  // The second plan counts only if it has the same facts, since the catalog may have changed between the two.
  return { ...answer, roots: [{ ...first, root }, ...(other?.facts === answer.facts ? [rootOf(other)] : [])] }
})
