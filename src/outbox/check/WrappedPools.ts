/**
 * Warns if the application writes to another database than the one that `Outbox.layer` watches, such as a copy, or the
 * old server after a failover. The layer invalidates the cache from the changes that triggers record in its own
 * database, so it would never see those writes.
 *
 * A `Writer` is a pool that the user has wrapped with `Outbox.driver`. A **search** looks for the ids of its backends
 * (PostgreSQL's server processes) in the layer's `pg_stat_activity`, and so sends nothing on the application's
 * connections. A pooler such as PgBouncer makes up those ids, so a pool that seems to be behind one is left alone.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Writers from "../../cache/transactions/Writers.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { hasCode } from "../../tables/connection/Pool.ts"
import type { Session } from "../../tables/connection/Session.ts"
import { checkInterval, type Health } from "./Health.ts"

export interface Settings {
  readonly query: Session
  readonly health: Health
  /** The backends of the layer's own pool, if its driver tells them. */
  readonly layerPids: Writer["backendPids"]
  /** A text that changes when the layer has moved to another database. */
  readonly identity: () => string
}

/** The result of a layer's searches for one pool's backends. */
interface Finding {
  /** The backends that the last search has found, and the database that it has searched. */
  readonly found: ReadonlyArray<number>
  readonly identity: string
  /** How many searches in a row have found none. After two, the pool counts as not found. */
  readonly misses: number
}

const backendsOfDatabase = "select pid::text as pid from pg_stat_activity where datname = current_database()"

/** The findings of each running layer. */
const layers = new Set<WeakMap<Writer, Finding>>()

/** The pools that have shown an impossible process id, as nearly all of PgBouncer's ids are. */
const behindPooler = new WeakSet<object>()

const isBehindPooler = (backendPids: Writer["backendPids"]): boolean => {
  if (backendPids?.()?.some((pid) => pid <= 0 || pid > 2 ** 22)) behindPooler.add(backendPids)
  return backendPids !== undefined && behindPooler.has(backendPids)
}

/** Gives the function that a wrapped driver calls at each write. Searches begin only after a write. */
export const make = Effect.fnUntraced(function* (
  settings: Settings
): Effect.fn.Return<(writer: Writer) => void, never, Scope.Scope> {
  const { health, identity, layerPids, query } = settings
  const [findings, written] = [new WeakMap<Writer, Finding>(), new WeakSet<Writer>()]
  const isSearchDue = yield* Latch.make(false)
  let isForbidden = false
  layers.add(findings)
  yield* Effect.addFinalizer(() => Effect.sync(() => layers.delete(findings)))

  const isNotFound = (writer: Writer) => (findings.get(writer)?.misses ?? 0) >= 2 && !isBehindPooler(writer.backendPids)
  /** Whether a pool writes to a database that no layer of this process has. */
  const writesElsewhere = (writer: Writer) =>
    written.has(writer) && isNotFound(writer) && ![...layers].some((all) => all.get(writer)?.misses === 0)
  /**
   * The wrapped pools that have not ended. `backendPids` is absent if a driver hides the ids, and gives undefined once
   * its pool has ended.
   */
  const openPools = () =>
    Writers.list().filter(({ backendPids }) => backendPids === undefined || backendPids() !== undefined)
  const areAllElsewhere = () => openPools().some(writesElsewhere) && openPools().every(isNotFound)

  /** The backends to look for. A pool needs no search while it has one that was found in this database. */
  const pidsToSearch = (writer: Writer) => {
    const [ids, last] = [isBehindPooler(writer.backendPids) ? [] : (writer.backendPids?.() ?? []), findings.get(writer)]
    return last?.identity === identity() && ids.some((pid) => last.found.includes(pid)) ? [] : ids
  }

  const search = Effect.gen(function* () {
    const wanted = openPools().map((writer) => ({ writer, ids: pidsToSearch(writer) }))
    if (
      isForbidden ||
      isBehindPooler(layerPids) ||
      !wanted.some(({ ids, writer }) => ids.length > 0 && written.has(writer))
    )
      return
    const searched = identity()
    const running = new Set((yield* query<{ pid: string }>(backendsOfDatabase)).map(({ pid }) => Number(pid)))
    const ofLayer = layerPids?.() ?? []
    // The layer's own connections are missing only if a pooler has made up their ids.
    if (ofLayer.length > 0 && !ofLayer.some((pid) => running.has(pid))) return
    for (const { ids, writer } of wanted) {
      // Two servers can have similar ids, so one of the layer's own backends is no match for another pool.
      const found = ids.filter(
        (pid) => running.has(pid) && (writer.backendPids === layerPids || !ofLayer.includes(pid))
      )
      // A connection that the pool has closed meanwhile proves nothing.
      if (found.length === 0 && !writer.backendPids?.()?.some((pid) => ids.includes(pid))) continue
      const misses = found.length > 0 ? 0 : (findings.get(writer)?.misses ?? 0) + 1
      findings.set(writer, { found, identity: searched, misses })
      // Asks for the second search, without waiting for another write.
      if (misses === 1) Later.open(isSearchDue)
    }
  })

  /** Warns, and has the searches go on without writes, so that the alarm ends by itself. */
  const report = Effect.gen(function* () {
    if (!openPools().some(writesElsewhere)) return
    Later.open(isSearchDue)
    // All rules count as unhealthy while every pool writes elsewhere. This test is registered only after a finding,
    // because from then on each of the outbox's polls for changes runs it.
    health.unhealthyWhile(areAllElsewhere)
    yield* health.warn(
      "a pool in Outbox.driver is connected to another database or server than the layer, so its writes invalidate nothing",
      "give both pools one address, end an old server's connections, and flush the cache. If that pool's database has no layer, do not wrap it. If only that pool is behind a pooler, this can be a false alarm: put the layer's behind it too"
    )
  })

  yield* Effect.all([isSearchDue.await, Effect.sleep(checkInterval / 2), isSearchDue.close, search]).pipe(
    // SQLSTATE class 42 means that the role may not search. Other failures are reported by the outbox's polls.
    Effect.catch((error) =>
      Effect.sync(() => {
        isForbidden = hasCode(error, /^42/)
      })
    ),
    Effect.andThen(report),
    Effect.forever,
    Effect.withTracerEnabled(false),
    Fibers.forkScoped
  )
  return (writer) => {
    if (writer.backendPids === undefined) return
    written.add(writer)
    Later.open(isSearchDue)
  }
})
