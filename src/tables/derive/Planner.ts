/**
 * Asks PostgreSQL for a statement's generic plan, which holds for all parameters and shows which rows it reads, and
 * caches what follows from it (a `Plan`). From that, a cached result learns which changes of rows must invalidate it.
 * The key is the statement's **shape**: its text, normalized so that `IN` lists of any length look alike. A failure is
 * cached for a short time as a **refusal**, a reason not to cache results.
 *
 * A statement's **reach** is every table, view and function that it may use, even where the plan hides them, as inside
 * a function. Its **basis** is a hash of their definitions. After DDL, a plan is kept if its basis is unchanged.
 */

import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as Reach from "../catalog/Reach.ts"
import * as RealTime from "../connection/RealTime.ts"
import * as Refusal from "../Refusal.ts"
import * as SessionChanges from "../text/SessionChanges.ts"
import type * as Shape from "../text/Shape.ts"
import * as Tokens from "../text/Tokens.ts"
import * as WriteDetection from "../text/WriteDetection.ts"
import * as Basis from "./Basis.ts"
import * as Explain from "./Explain.ts"
import type { Listed } from "./Listed.ts"
import * as NamedTimes from "./NamedTimes.ts"
import * as Plan from "./Plan.ts"
import * as PlanFunction from "./PlanFunction.ts"
import type { Requests } from "./Requests.ts"
import type { Statement } from "./Statement.ts"

/** Only this package's tests change these limits. Times are in milliseconds. */
export const limits = {
  /** How long a cache miss waits for all its plans, and its queries for the keys of joins. */
  wait: 1000,
  /** How long a statement is not planned again after a temporary failure, such as a lock, and after any other. */
  shortPause: 1000,
  longPause: 10_000,
  /**
   * How long a plan is kept if PostgreSQL may have folded a setting, such as the time zone, into its constants. The
   * catalog's version, by which DDL is noticed, does not show a change of a setting.
   */
  foldedLife: 60_000,
  /** The estimated memory for plans, in bytes. */
  bytes: 16_000_000,
  /** The longest normalized text that is planned, in characters. */
  length: 200_000
}

/**
 * The oids of the placeholders' types. A slot is the range of parameters that one placeholder of the shape stands for.
 * An `IN` list has two placeholders with the same slot. The first gets the type of the list's first member. If another
 * member has a different type, the second gets that type.
 */
const typesOf = ({ slots }: Shape.Shape, { parameters, source }: Statement) =>
  slots.map(([first, last], at) => {
    const type = source.typeOf(parameters[first])
    if (slots[at - 1]?.[0] !== first) return type
    const others = parameters.slice(first, last + 1).map(source.typeOf)
    return others.find((other) => other !== type) ?? type
  })

/** Whether a statement only reads, judging by its words. `SELECT … INTO` creates a table. */
const isQuery = (text: string) =>
  /^(?:select|with|values|table)$/.test(WriteDetection.firstWordOf(text)) &&
  !WriteDetection.mayWrite(text, new Set()) &&
  !/(?<!(?:\bas|\.)\s*)\binto\b/i.test(Tokens.codeOf(text))

/** Is given in place of a plan if the catalog has changed since it was read. */
export const outdated = Symbol()

type Outcome = Plan.Plan | typeof outdated

interface Entry {
  readonly outcome: Outcome | Fiber.Fiber<Outcome>
  readonly bytes: number
  /** When it expires, by the monotonic clock. */
  readonly until: number
  /** The id of the last planner for whose catalog the plan is known to be valid. Each new catalog gets a planner. */
  planner: number
  /** What a later planner needs to check the plan. A refusal has none, so its statement is planned again. */
  readonly basis?: { readonly hash: string; readonly schemas: ReadonlyArray<string> } | undefined
}

/** An estimate of the memory that some plain data takes, in bytes. What it holds several times counts once. */
const bytesOf = (value: unknown, seen = new Set<unknown>()): number => {
  if (seen.has(value)) return 8
  seen.add(value)
  if (typeof value === "string") return 24 + value.length
  if (typeof value === "function") return 128
  if (typeof value !== "object" || value === null) return 8
  return Object.values(value).reduce<number>((sum, part) => sum + bytesOf(part, seen), 40)
}

const isFiber = (outcome: Entry["outcome"]): outcome is Fiber.Fiber<Outcome> =>
  outcome !== outdated && "pollUnsafe" in outcome

const timedOut = Plan.refused(Refusal.make("unplanned", "its pool has not answered in time"))

let lastPlannerId = 0

/** Plans for one state of the catalog, and of the columns that the triggers record. */
export class Planner {
  readonly catalog: Catalog
  /** The tables whose triggers record their changes. */
  readonly #listed: Listed
  /** Runs queries on the application's pools, and lets a caller stop waiting for them at a deadline. */
  readonly #requests: Requests
  readonly #id = ++lastPlannerId
  readonly #basisOf: (reach: Reach.Reach) => string
  readonly #plans: Lru<string, Entry>

  /** Takes over the plans of an `earlier` planner, and checks each at its next use. */
  constructor(catalog: Catalog, listed: Listed, requests: Requests, earlier?: Planner) {
    this.catalog = catalog
    this.#listed = listed
    this.#requests = requests
    this.#basisOf = Basis.make(catalog, listed)
    this.#plans =
      earlier === undefined ? new Lru(Infinity, limits.bytes, (key, { bytes }) => key.length + bytes) : earlier.#plans
  }

  /** The plan of a statement. At the `deadline`, it is a refusal, and the planning goes on for later callers. */
  planOf(statement: Statement, shape: Shape.Shape, deadline: number): Effect.Effect<Outcome> {
    if (shape.text.length > limits.length) return Effect.succeed(Plan.refused(Refusal.make("unplanned/long")))
    const types = typesOf(shape, statement)
    // The transaction's local settings are part of the key, except those that cannot change a generic plan: timeouts
    // and the like, and the application's own (`isCustom`), such as `app.user`.
    const relevant = PlanFunction.settingsForPlanning(statement.settings).filter(
      ([name]) => !SessionChanges.isCustom(name, statement.source.extensions)
    )
    const key = `${this.#requests.idOf(statement.source)} ${types} ${relevant.length > 0 ? JSON.stringify(relevant) : ""} ${shape.text}`
    const known = this.#plans.use(key)
    const outcome =
      known !== undefined && this.#isValid(known, shape, types)
        ? known.outcome
        : this.#start(key, statement, shape, types)
    if (!isFiber(outcome)) return Effect.succeed(outcome)
    return Effect.map(
      this.#requests.join(statement.source, outcome, deadline),
      Option.getOrElse(() => timedOut)
    )
  }

  /** Whether an entry may still be used. An earlier planner's entry is adopted if its basis is unchanged. */
  #isValid(entry: Entry, shape: Shape.Shape, types: ReadonlyArray<number>): boolean {
    const { basis, planner, until } = entry
    if (planner !== this.#id && basis !== undefined) {
      const reach = Reach.within(this.catalog, shape.text, basis.schemas, types)
      if (basis.hash === this.#basisOf(reach)) entry.planner = this.#id
    }
    return entry.planner === this.#id && until > RealTime.now()
  }

  #cache(key: string, outcome: Outcome, lifetime = Infinity, basis?: Entry["basis"]): Outcome {
    const bytes = 300 + bytesOf([outcome, basis])
    this.#plans.set(key, { outcome, bytes, until: RealTime.now() + lifetime, planner: this.#id, basis })
    return outcome
  }

  /** Gives a refusal at once if the text suffices for that. Otherwise it forks the planning, which callers share. */
  #start(key: string, statement: Statement, shape: Shape.Shape, types: ReadonlyArray<number>): Entry["outcome"] {
    // The text is empty if the driver does not show it.
    if (shape.text === "") return this.#cache(key, Plan.refused(Refusal.make("unplanned/hidden")))
    const [text = "", ...further] = Tokens.split(shape.text)
    if (!isQuery(text) || further.some((part) => Tokens.codeOf(part).trim() !== ""))
      return this.#cache(key, Plan.refused(Refusal.make("writes")))
    if (!this.catalog.answer.hasPlanFunction) return this.#cache(key, this.#refusalWithoutMigration(text))

    const planned = Effect.match(Explain.of(this.catalog, this.#requests, statement, text, types), {
      onFailure: (failure) => this.#onFailure(key, text, failure),
      onSuccess: (answer) => this.#onAnswer(key, answer, statement, shape, types)
    })
    const guarded = Effect.catchDefect(planned, (defect) =>
      Effect.succeed(this.#cache(key, Plan.refused(Refusal.make("unplanned", String(defect))), limits.longPause))
    )
    const fiber = this.#requests.start(statement.source, guarded)
    // No fiber is started while too many earlier queries on this pool are overdue.
    if (fiber === undefined) return timedOut
    if (fiber.pollUnsafe() === undefined)
      this.#plans.set(key, { outcome: fiber, bytes: 0, until: RealTime.now() + limits.longPause, planner: this.#id })
    return fiber
  }

  /** A statement that locks rows is refused for that, since no migration would help it. */
  #refusalWithoutMigration(text: string): Plan.Plan {
    const locks = /\bfor\s+(?:no\s+key\s+|key\s+)?(?:update|share)\b/i.test(Tokens.codeOf(text))
    const refusal = locks ? Refusal.make("locks") : Refusal.make("unmigrated", this.#requests.planFunction)
    return Plan.refused(refusal, Reach.of(this.catalog, text))
  }

  #onFailure(key: string, text: string, { code, message }: PlanFunction.Failure): Outcome {
    // Errors of syntax or access (42), unsupported features (0A) and data (22) do not pass by themselves.
    const pause = /^(?:42|0A|22)/.test(code) ? limits.longPause : limits.shortPause
    // The messages of data errors, `RAISE` and syntax errors may quote a value, so only their codes are shown.
    const error = /^(?:22|P0|42601)/.test(code) ? `error ${code}` : message
    return this.#cache(key, Plan.refused(Refusal.make("unplanned", error), Reach.of(this.catalog, text)), pause)
  }

  #onAnswer(
    key: string,
    answer: Explain.Answer,
    { source }: Statement,
    shape: Shape.Shape,
    types: ReadonlyArray<number>
  ) {
    const { catalog } = this
    for (const prefix of answer.extensionPrefixes) source.extensions?.add(prefix)
    const { areTexts, kinds, schemas, secured, server, version } = answer.facts
    // The pool leads to another server than the catalog's. The pause is short, since a failover may soon change that.
    if (server !== catalog.answer.server)
      return this.#cache(key, Plan.refused(Refusal.make("elsewhere")), limits.shortPause)
    // The statement may call a function that this catalog lacks.
    if (version !== catalog.answer.version) return this.#cache(key, outdated, 0)

    const reach = Reach.within(catalog, shape.text, schemas, types)
    // A reach takes a literal such as 'today' for the present time. If that has proved to be a mere text, the reach is
    // computed again. There is no proof if the statement calls a user's function, which may cast the text unseen.
    const hasNoTimeLiteral = reach.time !== undefined && answer.hasOnlyTexts && !NamedTimes.callsCode(catalog, reach)
    const finalReach = hasNoTimeLiteral ? Reach.within(catalog, shape.text, schemas, types, hasNoTimeLiteral) : reach
    const common = { areTexts, kinds, secured, text: answer.text, avoidsLookups: this.#requests.looksUpEachLoad }
    const plan = answer.roots
      .map(({ output, root }) => Plan.make(catalog, this.#listed, finalReach, { ...common, output, root }))
      .reduce(Plan.better)
    const basis = plan.refusal === undefined ? { hash: this.#basisOf(reach), schemas } : undefined
    return this.#cache(key, plan, reach.mayFoldSettings ? limits.foldedLife : Infinity, basis)
  }
}
