/**
 * Tells whether the answer to a search for change records still counts. It does not if, since the search began, a
 * migration has moved or replaced the outbox, a queue of records has passed to another cache, or a failover has taken
 * the transaction ids backwards. Each answer carries a cheap sign of each, and `watch` then reads the catalog again.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { hasCode } from "../../tables/connection/Pool.ts"
import type { QueryError } from "../../tables/connection/Session.ts"
import type { CatalogWatch } from "../check/CatalogWatch.ts"
import type { Installation } from "../check/Installation.ts"
import type { VersionedSnapshot } from "./QueryGuards.ts"

/** What the process knew when a search began. */
export interface Known {
  /** What it had last read of the outbox in the database. */
  readonly installation: Installation
  /** The highest next transaction id that a snapshot had shown. */
  readonly horizon: number
}

/** Matches the code of an error that PostgreSQL itself has given. */
const sqlState = /^(?:\d\w|P0|XX)\w{3}$/

/** Makes the test of whether an answer is outdated. After a failover, `onFailover` gets the new server's next id. */
export const make = <K extends Known>(watch: CatalogWatch, onFailover: (known: K, next: number) => void) =>
  Effect.fnUntraced(function* (known: K, answer: Result.Result<VersionedSnapshot, QueryError>) {
    const { coarseVersion, exactVersion, ownerStatus } = known.installation
    // A changed coarse version or a refused query hints at a migration, and the exact version proves one. After any
    // other failure, a further query would only make writers wait as long again.
    if (Result.isSuccess(answer) ? answer.success.coarseVersion !== coarseVersion : hasCode(answer.failure, sqlState)) {
      yield* watch.checkIfChanged
      if (watch.current().exactVersion !== exactVersion) return true
    }
    if (Result.isFailure(answer)) return false
    // The epoch grows whenever a queue changes its owner.
    if (answer.success.epoch !== ownerStatus.epoch) {
      yield* watch.checkEpoch(answer.success.epoch)
      return true
    }
    if (answer.success.snapshot.next >= known.horizon) return false
    yield* watch.check
    onFailover(known, answer.success.snapshot.next)
    return true
  })
