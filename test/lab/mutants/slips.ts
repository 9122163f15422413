/**
 * Mutants that each take one rule out of the derivation of rows. [Its checker](../derived/README.md) must notice each.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect } from "effect"
import type * as Derive from "../../../src/tables/derive/Derive.ts"

const root = join(import.meta.dirname, "../../..")
const tables = join(root, "src/tables")

/** A file of `src/tables`, a text in it, what replaces that, and the queries that can show it, if those are rare. */
export type Slip = readonly [file: string, from: string, to: string, only?: RegExp]

export const slips = {
  "a join narrows either side": ["plan/Joins.ts", 'Left: ["Inner"]', 'Left: ["Inner", "Outer"]'],
  "a condition passes below a limit": [
    "plan/Joins.ts",
    "(?:Hash|",
    "(?:Limit|Unique|WindowAgg|Hash|",
    /(?:limit|distinct on).*\) u on/s
  ],
  "one branch of an OR is enough": ["plan/Conditions.ts", '{ _tag: "Or", parts: any', '{ _tag: "And", parts: any'],
  "a null is distinct from a null": ["plan/Conditions.ts", "[operand, orNull]", "[operand]", /is not distinct from \$/],
  "a list's first member is enough": [
    "derive/EqualityValues.ts",
    "slice(slot[0], slot[1] + 1)",
    "slice(slot[0], slot[0] + 1)",
    /from \w t0 where t0.\w+ in \(\$\d+,\$\d+[,$\d]*\)/
  ],
  "renamed columns narrow": ["derive/Plan.ts", "isRenamed(scan.node, reach) ? undefined : scan", "scan", /renamed_/],
  "a plan prints each collation": ["plan/Conditions.ts", "scope.hasLooseTexts &&", "false &&", /name|caseless|nested/],
  "a plan prints each cast": ["plan/Conditions.ts", "if (hasHiddenCasts)", "if (false)", /short|cut/],
  "a plan omits no table": ["derive/Omitted.ts", "< count ?", "< 0 ?", /needless/],
  "a whole row reads no column": ["plan/UsedColumns.ts", ' || isPrinted("*")', "", /few/],
  "a plan prints the test of a subquery": ["plan/UsedColumns.ts", "|| isTested ", "", /few/],
  "a plan prints a limit": ["plan/UsedColumns.ts", "hasComputedBound || ", "", /few.*(?:limit|offset|some_of)/],
  "a plan prints the rows of VALUES": ["plan/UsedColumns.ts", '"Values Scan"', '""', /few.*values/],
  "a statement names each column that it reads": [
    "derive/ReadColumns.ts",
    "&& hasWholeRows",
    "&& false",
    /few.*values.*jsonb/
  ],
  "a function gives no value of its type": ["catalog/Overloads.ts", " || isNamed(usage.givers, seen)", "", /called/],
  "a row has a type of its own": ["catalog/Overloads.ts", 'args[at] !== "typed" || ', "", /called/],
  "an immutable function reads no setting": [
    "catalog/Reach.ts",
    "current_\\w+|session_user",
    "session_user",
    /first_key/
  ],
  "a plan outlasts any change": ["derive/Planner.ts", "basis.hash === this.#basisOf(reach)", "reach", /some_rows/],
  "a null in a subquery has no effect": [
    "derive/EqualityValues.ts",
    "nullMatchesAll ? [null] : []",
    "[]",
    /not in.*tested/s
  ],
  "a null parameter has no effect on IN": [
    "derive/EqualityValues.ts",
    "one === null && nullMatchesAll",
    "false",
    /::int .*sparse/
  ],
  "a looked-up null has no effect on IN": [
    "derive/KeyLookupQuery.ts",
    "equality.nullMatchesAll &&",
    "false &&",
    /t0.x \w* in.*sparse/
  ],
  "an outer join makes no null for IN": [
    "plan/Joins.ts",
    ".some(mayBeNulled)",
    ".some(() => false)",
    / in \(select.*tested.*left join/s
  ],
  "NOT IN narrows its outer side": [
    "plan/Subqueries.ts",
    'if (operator === "= ANY") implied',
    "implied",
    /or \S+ <> all \(array.*tested/s
  ],
  "an outer join in EXISTS has a partner": [
    "plan/Subqueries.ts",
    "(?:Inner|Semi)",
    "(?:Inner|Semi|Left|Right)",
    /or exists \(select from \w tested left/
  ],
  "only its test uses a subquery": ["plan/Subqueries.ts", "mention.test(", "!mention && String(", /as branches/],
  "the branches of an OR hold together": ["plan/Narrowing.ts", "? parts.flat() :", "? [parts.flat(2)] :", /several/],
  "a page only shows the columns that it filters or sorts by": [
    "plan/Pages.ts",
    "Output: [],",
    'Output: [], Filter: "", "Sort Key": [],',
    /paged/
  ],
  "a page reads no column that it only shows": ["derive/Scans.ts", ", ...pages]", "]", /paged/],
  "a union's first branch gives all its values": [
    "plan/Origins.ts",
    "return members.flatMap(",
    "return members.slice(0, 1).flatMap(",
    /union.*origins/s
  ],
  "a subquery's first output gives all its values": [
    "plan/Origins.ts",
    "child, child.Output)",
    "child, child.Output?.slice(0, 1))",
    /limit.*origins/s
  ],
  "an expression gives no values": [
    "plan/Conditions.ts",
    "isOther && !isCast",
    "!isCast",
    /(?:\+ 1|3) as other.*= origins.other/s
  ],
  "functions read nothing": ["derive/Derive.ts", "of plan.hidden)", "of [])"],
  "the result gives values for any join": [
    "plan/Narrowing.ts",
    "at >= 0 && onlyAddsColumns(target.scan, column.scan)",
    "at >= 0"
  ],
  "a join that decides only adds columns": [
    "plan/Pages.ts",
    "!uses(text, node)",
    "node",
    /left join.*order by 1,2 limit/s
  ],
  "a join that multiplies only adds columns": [
    "plan/Pages.ts",
    "(!isLimited ||",
    "(true ||",
    /left join [abc] t\d+ on t\d+\.x.*order by 1 limit/s
  ]
} as const satisfies Record<string, Slip>

export const sourceOf = (file: string): string => readFileSync(join(tables, file), "utf8")

/** The derivation with a slip, from a copy of its folders that lasts until the scope closes. */
export const withSlip = Effect.fnUntraced(function* ([file, from, to]: Slip) {
  const copy = yield* Effect.acquireRelease(
    Effect.sync(() => {
      mkdirSync(join(root, "build"), { recursive: true })
      return mkdtempSync(join(root, "build/slip-"))
    }),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  for (const folder of ["catalog", "plan", "derive"]) {
    mkdirSync(join(copy, folder))
    for (const own of readdirSync(join(tables, folder)).map((name) => `${folder}/${name}`)) {
      const source = sourceOf(own).replaceAll(/"\.\.\/(?!plan\/|catalog\/)/g, `"${tables}/`)
      writeFileSync(join(copy, own), own === file ? source.replace(from, to) : source)
    }
  }
  const module: typeof Derive = yield* Effect.promise(() => import(join(copy, "derive/Derive.ts")))
  return module.make
})
