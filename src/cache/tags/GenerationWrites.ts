/**
 * Ends the entries that were loaded with a tag, and spares those that were put, which may have no other source. For
 * that, it changes only one field of the tag's version on the server, a **generation**, which loaded entries record:
 *
 * | function   | `{ id: "7f" }` gets | effect                                                                      |
 * | ---------- | ------------------- | --------------------------------------------------------------------------- |
 * | `endLoads` | `loads: <random>`   | all loaded entries are invalid                                              |
 * | `close`    | `outside: "closed"` | those that were loaded without a tenant are invalid, after a tenant's write |
 * | `open`     | `outside: <random>` | a load without a tenant can store a valid entry again                       |
 *
 * The rest of the version is written back as it was read, which would undo an `expireTags` that came in between. So the
 * write has a **fence**, a token by which the server refuses it after another write. An outage fails it, even with
 * `failOpen`. Cached keys have versions too (`KeyVersion`), for the entries that were computed from them.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, CommandError, FillKind } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { NoMoreServers } from "../../core/model/GhostDBError.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as Fill from "../flight/Fill.ts"
import * as DeadOwners from "../partitions/DeadOwners.ts"
import * as Generations from "./Generations.ts"
import * as TableTagPrefix from "./TableTagPrefix.ts"
import * as TagIds from "./TagIds.ts"
import * as TagState from "./TagState.ts"
import * as TagVersions from "./TagVersions.ts"
import * as Unfenced from "./Unfenced.ts"

type State = TagState.Version | TagState.Missing

type States = ReadonlyMap<string, State>

/** Gives the generations to set on a state, or undefined if it needs none. `first` is the state at the call's start. */
type Change = (state: State, first: State) => Generations.Generations | undefined

/** Reads versions past near caches. */
const read = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
  const states = new Map<string, State>()
  for (const [key, result] of Batch.zip(keys, yield* backend.getMany(keys, { fresh: true, strict: true, holdFor: 0 })))
    states.set(key, TagVersions.stateOfRead(key, yield* Effect.fromResult(result)))
  return states
})

/**
 * How the write of a version is labelled for the server. A "replace" counts as a user's write, so a node that stands in
 * for the tag's usual node would have that node remove its version, which ends the put entries too. A "load" does not.
 */
const kindOf = ({ id }: State): FillKind => (TagIds.isOnFallback(id) ? "load" : "replace")

/** One change of some versions. `latest` has the last state that was read or written under each key. */
interface Job {
  readonly backend: Backend
  readonly first: States
  readonly change: Change
  readonly latest: Map<string, State>
}

const generationsFor = ({ change, first }: Job, key: string, state: State) => change(state, first.get(key) ?? state)

/** Reads versions again, and writes them back through `fill`. It gives the keys whose writes were refused. */
const rewrite = Effect.fnUntraced(function* (job: Job, keys: ReadonlyArray<string>, fill: Fill.Fill) {
  const { backend, latest } = job
  const states = yield* read(backend, keys)
  const now = yield* Clock.currentTimeMillis
  const changed = new Map<string, TagState.Version>()
  const removed: Array<string> = []
  for (const [key, state] of states) {
    latest.set(key, state)
    const generations = generationsFor(job, key, state)
    // A running load may not have met the tag yet, so a missing version needs the generation too.
    const version = state._tag === "Version" ? state : TagState.firstVersion(state, now + TagState.shortestLife)
    if (generations === undefined) continue
    // Without a fence, writing a key's version could undo its removal. Removing it instead only costs loads.
    if (KeyVersion.is(key) && !fill.isFenced(key)) removed.push(key)
    // `isHeld` would say that this state comes from a near cache's memory.
    else changed.set(key, { ...version, ...generations, isHeld: undefined })
  }
  if (removed.length > 0) yield* Effect.fromResult(Result.all(yield* backend.delete(removed, { strict: true })))
  for (const key of removed) latest.set(key, TagState.missing())
  const entries = Array.from(changed, ([key, version]) => ({
    ...TagVersions.entryOf(key, version, now),
    ttl: ttlForServer(Math.max(version.until - now, TagState.shortestLife))
  }))
  const refused: Array<string> = []
  for (const [key, answer] of yield* fill.store(entries, { strict: true })) {
    const [version, written] = [changed.get(key), yield* Effect.fromResult(answer)]
    if (version !== undefined && written === "STORED") latest.set(key, version)
    else refused.push(key)
  }
  return refused
})

const rewriteWithoutFences = (job: Job, keys: ReadonlyArray<string>, kind: FillKind) => {
  const targets = keys.map((key) => ({ key }))
  return Fill.resume(job.backend, targets, kind, (fill) => rewrite(job, keys, fill))
}

/**
 * Whether a Redis currently runs the scripts that make its fences. It is undefined for other servers. If a user has
 * wrapped a client as `{ ...client, get }`, `spreads` is that client.
 */
const runsScripts = (backend: Backend): boolean | undefined => (backend.wrapper?.spreads ?? backend).takesLeases?.()

/** Rewrites versions in the safest way that their servers allow, and gives the keys for which that has failed. */
const rewriteSafely = Effect.fnUntraced(function* (job: Job, keys: ReadonlyArray<string>, kind: FillKind) {
  const { backend } = job
  const unfenced: Array<string> = []
  const wereFenced = new Set<string>()
  let remaining = keys
  for (let attempt = 0; attempt < TagVersions.attempts && remaining.length > 0; attempt++) {
    remaining = yield* TagVersions.withFences(backend, remaining, kind, (asked, fill) => {
      // "without": the key's server has no fences at all. "broken": taking the fence has failed, so try again.
      const groups = Object.groupBy(asked, (key) =>
        fill.isFenced(key) ? "fenced" : fill.lacksFences(key) ? "without" : "broken"
      )
      const { broken = [], fenced = [], without = [] } = groups
      unfenced.push(...without)
      for (const key of fenced) wereFenced.add(key)
      return Effect.map(rewrite(job, fenced, fill), (refused) => [...refused, ...broken])
    })
  }
  // A full Redis has no room for a fence, but takes a version. Without the new generation, the old values would stay.
  if (runsScripts(backend) === true && remaining.length > 0 && !remaining.some((key) => wereFenced.has(key)))
    remaining = yield* rewriteWithoutFences(job, remaining, kind)
  // On a server without fences, `withoutUndoing` makes a concurrent `expireTags` repeat its expiry after this write.
  const underLock = (key: string) => Unfenced.withoutUndoing(backend, key, rewriteWithoutFences(job, [key], kind))
  return [...remaining, ...(yield* Effect.forEach(unfenced, underLock, { concurrency: "unbounded" })).flat()]
})

/** Sets generations, and gives the resulting states. It fails like an outage if every attempt is refused. */
const setGenerations = Effect.fnUntraced(function* (backend: Backend, first: States, change: Change) {
  const job: Job = { backend, first, change, latest: new Map(first) }
  const failed: Array<string> = []
  for (const kind of ["replace", "load"] as const) {
    const due = [...first].flatMap(([key, old]) => (kindOf(old) === kind && generationsFor(job, key, old) ? key : []))
    if (due.length > 0) failed.push(...(yield* rewriteSafely(job, due, kind)))
  }
  // No loaded entry is stored on a Redis that forbids scripts, so there is none to end.
  if (failed.length === 0 || runsScripts(backend) === false) return job.latest
  // The writes that have overtaken this one may have done its work. It fails only if a version still needs the change.
  const lacksGeneration = ([key, state]: readonly [string, State]) =>
    state._tag === "Version" && generationsFor(job, key, state)
  return [...(yield* read(backend, failed))].some(lacksGeneration) ? yield* keepsRefusing : job.latest
})

const keepsRefusing = Effect.suspend(() =>
  Effect.fail(
    new NoMoreServers({
      failures: [
        { node: "", reason: "BadReply", detail: "the server keeps refusing the generation of a tag's version" }
      ]
    })
  )
)

/** Whether somebody else has done the caller's work since `first`, by an expiry or by changing this generation. */
const isDoneByOther = (state: State, first: State, name: keyof Generations.Generations): boolean => {
  if (state._tag !== "Version") return false
  // An expiry with `keepStale` keeps the base, and does not count, since its entries stay in use.
  if (first._tag === "Version" && TagIds.isSameBase(state, first)) return state[name] !== first[name]
  return TagState.isExpiry(state) || state[name] !== undefined
}

/** Invalidates the loaded entries with these tags, and outdates the running loads that have the tags. */
export const endLoads = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
  const first = yield* read(backend, keys)
  TagVersions.outdateLoads(backend, first)
  yield* setGenerations(backend, first, (state, first) =>
    isDoneByOther(state, first, "loads") ? undefined : { loads: TagIds.random() }
  )
})

/**
 * A client's hook for generations that were written on a fallback node, which does not pass them on. Whoever sets
 * `onFallback` must bring them to the tags' usual nodes.
 */
export const hooksOf = ClientContext.slot(
  (): { onFallback?: (backend: Backend, keys: ReadonlyArray<string>) => Effect.Effect<void> } => ({})
)

/**
 * Invalidates the entries that were loaded outside any namespace with the tags that a tenant is about to expire. Call
 * it first, since the tenant's entries may be built from them. Keys that are not a tenant's are ignored.
 */
export const invalidateOutside = (backend: Backend, keys: ReadonlyArray<string>): Effect.Effect<void, CommandError> => {
  const outside = [...Generations.outsideOf(keys)]
  if (outside.length === 0) return Effect.void
  const keysOnFallback = () => outside.filter((key) => DeadOwners.outageOf(backend, key) !== undefined)
  return Effect.gen(function* () {
    // A node may go down or return during the write, so both moments count.
    const before = keysOnFallback()
    yield* close(backend, outside)
    yield* hooksOf(backend.context).onFallback?.(backend, [...before, ...keysOnFallback()]) ?? Effect.void
  })
}

/** Closes the versions that tags or keys have outside any namespace. */
export const close = (backend: Backend, outside: ReadonlyArray<string>): Effect.Effect<void, CommandError> => {
  if (outside.length === 0) return Effect.void
  const closing: Change = (state, first) =>
    TagState.isClosed(state) || isDoneByOther(state, first, "outside") ? undefined : { outside: Generations.closed }
  // A load gets the version of a table or a key before it reads the table or key, so no load depends on a missing
  // version. Creating a table's version here would also end all tenants' `local: true` queries of it.
  const isUsed = ([key, state]: readonly [string, State]) =>
    state._tag === "Version" || !(TableTagPrefix.isKey(key) || KeyVersion.is(key))
  return Effect.asVoid(
    Effect.flatMap(read(backend, outside), (first) =>
      setGenerations(backend, new Map([...first].filter(isUsed)), closing)
    )
  )
}

/** Opens closed versions for a load outside any namespace. After an outage, they stay as they are. */
export const open = (backend: Backend, closed: States): Effect.Effect<States> =>
  Effect.orElseSucceed(
    setGenerations(backend, closed, (state) => (TagState.isClosed(state) ? { outside: TagIds.random() } : undefined)),
    () => closed
  )
