/** Judges whether a load was needed: by R9, a stored value is served until a commit invalidates it. */
import type { Finding } from "../../judges/Finding.ts"
import type { Commit, Load, Read, Touch } from "../History.ts"
import { columnOfRule, isSelected, type Row, type Selection, type Source, schemaOf, selectionOf } from "../Program.ts"
import { shown } from "./oldValues.ts"
import { declaresMore, mayMeet, pathOf, settling } from "./queries.ts"
import { changesNothing, mayHaveExpired, storedBy } from "./reloads.ts"
import { nameOf, type Timeline, type Watched } from "./Timeline.ts"

/** L23: a write with more values in a column invalidates all loads that name the column. */
const mostValues = 200

interface Dependency {
  readonly source: Watched
  readonly selection: Selection
  /** True if the load names the rows only after an earlier query. */
  readonly isLate?: boolean
}

const endOf = (load: Load) => Math.min(storedBy(load), load.read.life.gone)

/** The earlier loads of a read's entry that may have been stored. A neighbour's cache ends with its process. */
const loadsOf = (timeline: Timeline, read: Read, before: number) => {
  const cacheOf = ({ life }: Read) => (timeline.planOf(life.process).isNeighbour ? life : undefined)
  return timeline.history.loads.filter(
    ({ began, read: other }) =>
      began < before &&
      !other.isInTransaction &&
      cacheOf(other) === cacheOf(read) &&
      (["store", "key", "namespace"] as const).every((member) => other[member] === read[member]) &&
      mayMeet(timeline, read, other)
  )
}

/** The rows that a load depends on. Each entry of a batch gets the tags of all, and an outer one those of its parts. */
const dependenciesOf = (timeline: Timeline, { batch, parts, read }: Load): ReadonlyArray<Dependency> => {
  const plan = timeline.planOf(read.life.process)
  const hasSecrets = timeline.history.program.processes.some(({ hasSecret, isEarlier }) => hasSecret && !isEarlier)
  const store = timeline.history.program.stores[read.store]
  const given = store?.sources ?? []
  // A load that declares any table also gets the derived rows of its statements for rules, which go by one column.
  const derived = (given.some(({ rule }) => rule === undefined) ? given : [])
    .filter(({ rule }) => rule !== undefined)
    .map((source) => ({ table: source.table, by: columnOfRule(source) }))
    .filter((source) => timeline.watches(read.life.process, { ...source, schema: schemaOf(plan) }))
  const own = [...given, ...derived].flatMap((source: Source, place) =>
    batch.map((key) => {
      const selection = selectionOf(source, key, read.namespace)
      // L23: a column that the process has not declared stands for the whole table.
      const isExact = source.rule !== undefined || !plan.isEarlier || source.by === "id"
      // L23: a process that takes a column for a secret does not tell its plain values apart.
      const isHidden = source.rule === undefined && source.by === "team" && !plan.hasSecret && hasSecrets
      return {
        source: { ...source, schema: schemaOf(plan) },
        selection: isExact && !isHidden ? selection : {},
        isLate: store?.declaresEach === true && place > 0
      }
    })
  )
  const origins = parts.flatMap((part) => (part.origin ? [part.origin] : loadsOf(timeline, part, part.ended)))
  return [...own, ...origins.flatMap((origin) => dependenciesOf(timeline, origin))]
}

/**
 * Whether a touch is of an update that a declared table ignores. L26: the statement must have one row, and each
 * declaration of the table must ignore all that has changed.
 */
const isIgnored = ({ history }: Timeline, { touches }: Commit, source: Watched, { changed, statement, table }: Touch) =>
  source.rule === undefined &&
  changed !== null &&
  history.program.processes
    .filter((plan) => schemaOf(plan) === source.schema)
    .every(
      ({ ignoredColumns: ignored }) => ignored && changed.every((column) => ignored.some((one) => one === column))
    ) &&
  touches.filter((other) => other.statement === statement && other.table === table).length === 2

/** R8: whether the notes of a commit name the rows. A change that matches any column of a `where` counts. */
const changes = (timeline: Timeline, commit: Commit, { selection, source }: Dependency) => {
  const rows = commit.touches
    .filter((touch) => touch.table === nameOf(source) && !isIgnored(timeline, commit, source, touch))
    .map(({ row }) => row)
  const columns = Object.entries(selection).map(([column, values]) => isSelected({ [column]: values }))
  const isMeant = (row: Row) =>
    source.rule === undefined && columns.length > 0 ? columns.some((has) => has(row)) : isSelected(selection)(row)
  const hasMany = source.rule === undefined && "id" in selection && rows.length > mostValues
  return hasMany || rows.some((row) => row === null || isMeant(row))
}

/** Until when a commit may invalidate the loads that depend on some rows. */
const reachOf = (timeline: Timeline, commit: Commit, dependency: Dependency): number => {
  const { source } = dependency
  const table = nameOf(source)
  const applied = changes(timeline, commit, dependency) ? timeline.lastApplied(commit, source) : -Infinity
  // V17: a lost note does not tell its table.
  const isLost = commit.touches.some(({ note }) => note === "lost")
  const isAmiss = !timeline.isNoted(commit, table) || isLost
  if (source.rule !== undefined || !isAmiss) return applied
  // L23: nothing is stored while the triggers are disabled.
  const mended = timeline.history.commits.find(({ at, disabled }) => at >= commit.at && !disabled.includes(table))
  if (mended === undefined) return Infinity
  const checked = timeline.lastChecked(source, mended.at)
  // L23: nor does it tell its transaction, so each that is open at the check invalidates again when it ends.
  const suspects = timeline.history.commits.filter(
    ({ at, write }) => isLost && typeof write !== "string" && write.began < checked && at > mended.at
  )
  return Math.max(applied, checked, ...suspects.map(({ at }) => timeline.lastChecked(source, at)))
}

/**
 * What may have ended a local value by that time, and would have left a shared entry alone: a lost channel, a tag that
 * was hidden for stuck notes, or a shared load that has created or renewed the version of a tag.
 */
const endOfLocal = (timeline: Timeline, load: Load, until: number): string | undefined => {
  const { commits, loads } = timeline.history
  const { began: from, life } = load.read
  if (timeline.mayBeDeaf(life.process, from, until)) return "a lost channel"
  const sources = dependenciesOf(timeline, load).map(({ source }) => source)
  const mayBeStuck = (commit: Commit) =>
    commit.at < until && sources.some((source) => from < timeline.lastApplied(commit, source))
  if (!timeline.isCalm(life.process, from, until) && commits.some(mayBeStuck)) return "a hidden tag"
  // The declarations of one table have tags in common, whichever rows they name.
  const writesVersions = (other: Load) =>
    other.read.began < until &&
    from < endOf(other) + settling &&
    (!other.read.isInTransaction || other.read.isUntracked) &&
    pathOf(timeline, other.read) !== "local" &&
    dependenciesOf(timeline, other).some(({ source }) => sources.some(({ table }) => table === source.table))
  return loads.some(writesVersions) ? "a version's write" : undefined
}

/** {@link excuseOf}, if these `earlier` loads are those that may have been stored. */
const excuseAfter = (timeline: Timeline, load: Load, earlier: ReadonlyArray<Load>): string | Load => {
  const { began, read } = load
  const { commits, flushes, program, restarts, troubles } = timeline.history
  const { process } = read.life
  if (read.isInTransaction) return "R7"
  const last = earlier.at(-1)
  if (last === undefined) return "R9"
  const [from, stored, loader] = [last.read.began, storedBy(last), last.read.life.process]
  if (stored === Infinity || (stored > last.read.ended && stored > last.read.life.ended)) return "L1"
  if (mayHaveExpired(timeline, last, load)) return "R3"
  if (stored > read.began || earlier.some((other) => other !== last && endOf(other) > from)) return "L3"
  if (timeline.heardBy(process, stored) > read.began) return "L7"
  if (!timeline.isCalm(loader, from, stored, ["backlog", "refusal"])) return "L12"
  if (!timeline.isCalm(process, read.began, began, ["refusal"])) return "L12"
  if (timeline.hasFailover(from, began)) return "a failover"
  const hasRestarted = troubles.some(({ at, is }) => is === "outage" && from < at && at < began)
  if (hasRestarted && program.server.kind === "redis") return "L13"
  if (timeline.mayBeginEpoch(from, began)) return "L33"
  if (flushes.some((flush) => flush.began < began && from < timeline.heardBy(loader, flush.ended))) return "R1"
  if (declaresMore(timeline, read, last.read)) return "another declaration"
  if ([read, last.read].some((one) => pathOf(timeline, one) === "either")) return "either path"
  const dependencies = dependenciesOf(timeline, last)
  const declared = dependencies.filter(({ source }) => source.rule === undefined)
  if (declared.some(({ source }) => !timeline.watches(loader, source))) return "L23"
  const isShared = program.processes.some(({ isNeighbour, namesSchema }) => isNeighbour && !namesSchema)
  if (isShared && declared.length > 0) return "L25"
  if (declared.some(({ source }) => timeline.mayHaveStoodIn(source, from, began))) return "L30"
  if (declared.length > 0 && [read, last.read].some(({ began, life }) => timeline.mayBeGuest(life, began))) return "L30"
  const mayBeStuck = (commit: Commit, { source }: Dependency) =>
    commit.at < began &&
    changes(timeline, commit, { source, selection: {} }) &&
    read.began < timeline.lastApplied(commit, source)
  const isInRefusal = !timeline.isCalm(process, read.began, began)
  if (isInRefusal && commits.some((commit) => declared.some((one) => mayBeStuck(commit, one)))) return "L27"
  // A process also misses while it compares its marks, and stores nothing.
  const isLost = (at: number) =>
    read.began < timeline.sawRestart(read.life, at) ||
    from < timeline.sawRestart(last.read.life, at) ||
    declared.some(({ source }) => timeline.heardBy(loader, timeline.lastRestarted(source, at, began)) > from)
  if (!program.trustsRestarts && declared.length > 0 && restarts.some((at) => at < began && isLost(at))) return "L25"
  if (declared.some(({ source }) => timeline.heardBy(loader, timeline.lastUnmarked(source, began)) > from)) return "L25"
  // L2 and L7: an invalidation may come during the load, and the loader's near cache may hear of it later.
  const invalidates = (commit: Commit) =>
    commit.at < began && dependencies.some((one) => timeline.heardBy(loader, reachOf(timeline, commit, one)) > from)
  if (commits.some(invalidates)) return "R8"
  // A load that names a rule's tag after a query cannot tell when a commit has expired it.
  const late = dependencies.filter(({ isLate, source }) => isLate && source.rule === "tags")
  if (commits.some((commit) => commit.at < stored && late.some((one) => changes(timeline, commit, one)))) return "L32"
  return pathOf(timeline, read) === "local" ? (endOfLocal(timeline, last, began) ?? last) : last
}

/**
 * The rule or exception that allows a load, or else the earlier load whose value should have been served.
 * A process with a backlog or in a refusal may store nothing, but must not spoil what others have stored.
 */
export const excuseOf = (timeline: Timeline, load: Load): string | Load => {
  const earlier = loadsOf(timeline, load.read, load.began).filter((one) => !changesNothing(timeline, one))
  const excuse = excuseAfter(timeline, load, earlier)
  const ofCalm = earlier.filter((one) => timeline.isCalm(one.read.life.process, one.read.began, storedBy(one)))
  return typeof excuse === "string" || ofCalm.at(-1) === excuse ? excuse : excuseAfter(timeline, load, ofCalm)
}

export const needlessLoads = (timeline: Timeline, load: Load): ReadonlyArray<Finding> => {
  const excuse = excuseOf(timeline, load)
  if (typeof excuse === "string") return []
  const detail = `${shown(load.read)} has loaded, but nothing has invalidated the value of ${shown(excuse.read)}`
  return [{ rule: "R9, a needless load", detail }]
}
