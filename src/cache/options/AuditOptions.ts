/** The option `audit` of a store, and the settings that it stands for. */
import type * as Equivalence from "effect/Equivalence"
import { illegal, shown } from "../../core/model/shown.ts"
import { type DurationLike, durationMillis, type ShortText } from "../../core/model/Ttl.ts"

/**
 * How hits are compared with their source.
 *
 * @category options
 * @since 0.4.0
 */
export interface AuditOptions<A> {
  /**
   * The share of hits, from 0 to 1, whose load runs again in the background. Default 0, so that only `auditAll` checks
   * hits.
   */
  readonly share?: number | undefined
  /** Decides whether the cached value and the newly loaded one are equal. Default: their encoded forms are compared. */
  readonly equivalence?: Equivalence.Equivalence<A> | undefined
  /**
   * How long an entry must differ from its source to count as outdated, since an invalidation may take that long to
   * arrive. Default 6 seconds.
   */
  readonly grace?: DurationLike | ShortText | undefined
  /**
   * With `false`, the store's loads depend only on the rows that they declare, and tests accept that. Default `true`.
   *
   * @since 0.5.0
   */
  readonly tables?: boolean | undefined
}

export interface AuditSettings<A> {
  readonly share: number
  readonly equivalence: Equivalence.Equivalence<A> | undefined
  /** In milliseconds. */
  readonly grace: number
  /** True with `audit: false`: the store may lag behind its source until its TTL ends, so not even a test audits it. */
  readonly mayLag: boolean
  /** True with `tables: false`. */
  readonly skipsTables: boolean
}

/** In milliseconds. An invalidation that succeeds takes at most a client's deadline, five seconds by default. */
const defaultGrace = 6000

/** Throws on an invalid option. */
export const resolve = <A>(audit: number | false | AuditOptions<A> = 0): AuditSettings<A> => {
  const options: AuditOptions<A> =
    typeof audit === "object" && audit !== null ? audit : { share: audit === false ? 0 : audit }
  const { equivalence, grace, share = 0, tables = true, ...others } = options
  if (typeof share !== "number" || !(share >= 0 && share <= 1))
    throw illegal(`audit is a share from 0 to 1, as 0.01, or false: not ${shown(share)}`)
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) throw illegal(`audit has share, equivalence, grace and tables: not ${shown(unknown)}`)
  if (typeof tables !== "boolean") throw illegal(`audit.tables is true or false, not ${shown(tables)}`)
  if (equivalence !== undefined && typeof equivalence !== "function")
    throw illegal(`audit.equivalence is a function of two values, not ${shown(equivalence)}`)
  return {
    share,
    equivalence,
    grace: grace === undefined ? defaultGrace : durationMillis("audit.grace", grace),
    mayLag: audit === false,
    skipsTables: !tables
  }
}
