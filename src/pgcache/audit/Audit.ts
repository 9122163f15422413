/** The option `audit`. A finding is a defect of its read, and again of the layer's end, since a server may have caught it. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as SharedValues from "../../cache/audit/SharedValues.ts"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Transaction from "../../cache/transactions/Transaction.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import type * as Drivers from "../../tables/driver/Driver.ts"
import type { Content } from "../memory/Memory.ts"
import type { Auditor, Call } from "../read/Call.ts"
import * as Hits from "./Hits.ts"
import * as Loads from "./Loads.ts"
import * as Reports from "./Reports.ts"

/** What the audit knows of a stored result. */
interface Stored {
  /** In milliseconds since 1970. */
  readonly at: number
  /** Gives the report if a caller has changed its shared value. */
  readonly change: () => string | undefined
}

const storedOf = <A, E, R>({ clock, key, query }: Call<A, E, R>, { shared, text = "null" }: Content): Stored => {
  const original = shared && Eager.valueOf(query.entries.decode(JSON.parse(text)))
  // A definition shares only values of its own type.
  const changes = original && SharedValues.changesOf(query.entries, shared?.value as A, original)
  const change = () => {
    const paths = changes ? changes() : []
    return paths.length === 0 ? undefined : Reports.changed(query.name, key, paths)
  }
  return { at: clock.currentTimeMillisUnsafe(), change }
}

/** The defect at the layer's end lists at most this many findings. */
const shownFindings = 10

export const make = Effect.fnUntraced(function* (
  { pool, sharesConnections }: Pick<Drivers.Database, "pool" | "sharesConnections">,
  rules: ReadonlyArray<Rule>,
  isOnDriver: boolean
): Effect.fn.Return<Auditor, never, Scope.Scope> {
  const checkLoad = Loads.make(pool, rules, isOnDriver)
  const stored = new Lru<Content, Stored>(10_000)
  const findings = new Set<string>()
  const raise = (report: string | undefined): Effect.Effect<void> => {
    if (report === undefined) return Effect.void
    findings.add(report)
    return Effect.die(new Error(report))
  }
  yield* Effect.addFinalizer(() => {
    const all = new Set([...findings, ...[...stored].flatMap(([, { change }]) => change() ?? [])])
    return all.size === 0 ? Effect.void : Effect.die(new Error([...all].slice(0, shownFindings).join("\n")))
  })
  const isChecked = <A, E, R>({ isOfAudit, query }: Call<A, E, R>) => query.isAudited && !isOfAudit
  const mistakeOf = <A, E, R>({ cache, query }: Call<A, E, R>) => {
    const mistake = cache.log?.health.mistake
    return mistake && Reports.notCached(query.name, mistake)
  }

  return {
    mayDeadlock: () => sharesConnections() && DriverTransactions.around() !== undefined,
    aroundLoad: (call, load, effect) => {
      // The checks would not see the rows of the caller's transaction, and on PGlite they would wait for its connection.
      if (!isChecked(call) || Transaction.of(call.fiber.context) !== undefined) return effect
      const checked = Effect.flatMap(checkLoad(call, load, effect), ({ exit, report }) =>
        Effect.andThen(raise(report), exit)
      )
      return Effect.andThen(
        Effect.suspend(() => raise(mistakeOf(call))),
        checked
      )
    },
    onStored: (call, content) => void (isChecked(call) && stored.set(content, storedOf(call, content))),
    onHit: (call, entry) =>
      Effect.suspend(() => {
        if (!isChecked(call)) return Effect.void
        const { at = call.clock.currentTimeMillisUnsafe(), change } = stored.use(entry.content) ?? {}
        return Effect.andThen(raise(change?.()), Effect.flatMap(Hits.check(call, entry, at), raise))
      })
  }
})
