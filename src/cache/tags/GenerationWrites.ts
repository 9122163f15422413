/**
 * A tagged entry is valid while its tags' **versions**, small entries on the server, are unchanged. This file gives a
 * version a new **generation**: a field that invalidates the loaded entries, and spares those that were put, which may
 * have no other source. The rest of the version is written back as it was read, which would undo an `expireTags` that
 * came in between. So the write needs a **fence**, a token by which the server refuses it after another write. All of
 * this fails in an outage, even with `failOpen` (`strict`).
 *
 * There are two generations. A new `loads` ends all loaded entries. `outside` concerns only those that were loaded
 * outside any tenant's namespace, such as a page with all tenants' users. A tenant's write must end these too, so it
 * **closes** the version: it sets `outside` to a value under which none is valid. The next load without a tenant
 * **opens** the version again, with a random generation.
 *
 * A **fallback node** serves a key while its usual node is down.
 * Tables and cached keys have versions too: a key's is recorded by the entries that were computed from that key.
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
import { random } from "./TagIds.ts"
import * as TagState from "./TagState.ts"
import * as TagVersions from "./TagVersions.ts"
import * as Unfenced from "./Unfenced.ts"

type State = TagState.Version | TagState.Missing

type States = ReadonlyMap<string, State>

/** Gives the generations to set on a state, or undefined if it needs none. `first` is the state at the call's start. */
type Change = (state: State, first: State) => Generations.Generations | undefined

/** Reads versions from the servers. A near cache neither answers (`fresh`) nor keeps them (`holdFor`). */
const read = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
  const states = new Map<string, State>()
  for (const [key, result] of Batch.zip(keys, yield* backend.getMany(keys, { fresh: true, strict: true, holdFor: 0 })))
    states.set(key, TagVersions.stateOfRead(key, yield* Effect.fromResult(result)))
  return states
})

/**
 * How the write of a version is labelled for the server. A fallback node would report a "replace" to the tag's usual
 * node when that returns, which would end the entries that were put too. So there it is sent as a "load".
 */
const kindOf = (state: State): FillKind => (TagState.isOnFallback(state) ? "load" : "replace")

/**
 * Sets generations, and gives the resulting states. Each attempt takes fences (`Fill.run`), reads the versions again,
 * and writes them under those fences. It fails like an outage if every attempt is refused.
 */
const setGenerations = Effect.fnUntraced(function* (backend: Backend, first: States, change: Change) {
  const all = new Map(first)
  const generationsFor = (key: string, state: State) => change(state, first.get(key) ?? state)
  /** Reads and rewrites these versions, and gives the keys whose writes the server has refused. */
  const write = Effect.fnUntraced(function* (keys: ReadonlyArray<string>, fill: Fill.Fill) {
    const states = yield* read(backend, keys)
    const now = yield* Clock.currentTimeMillis
    const changed = new Map<string, TagState.Version>()
    const removed: Array<string> = []
    for (const [key, state] of states) {
      all.set(key, state)
      const generations = generationsFor(key, state)
      // A running load may not have met the tag yet, so a missing version needs the generation too.
      const version = state._tag === "Version" ? state : TagState.firstVersion(state, now + TagVersions.shortestLife)
      if (generations === undefined) continue
      // Without a fence, writing a key's version could undo its removal. Removing it instead only costs loads.
      if (KeyVersion.is(key) && !fill.isFenced(key)) removed.push(key)
      // `isHeld` would say that this state comes from a near cache's memory.
      else changed.set(key, { ...version, ...generations, isHeld: undefined })
    }
    if (removed.length > 0) yield* Effect.fromResult(Result.all(yield* backend.delete(removed, { strict: true })))
    for (const key of removed) all.set(key, TagState.missing())
    const entries = Array.from(changed, ([key, version]) => ({
      ...TagVersions.entryOf(key, version, now),
      ttl: ttlForServer(Math.max(version.until - now, TagVersions.shortestLife))
    }))
    const refused: Array<string> = []
    for (const [key, answer] of yield* fill.store(entries, { strict: true })) {
      const [version, written] = [changed.get(key), yield* Effect.fromResult(answer)]
      if (version !== undefined && written === "STORED") all.set(key, version)
      else refused.push(key)
    }
    return refused
  })
  const failed: Array<string> = []
  // If a user has wrapped a client as `{ ...client, get }`, `spreads` is that client. Only Redis has `takesLeases`,
  // which says whether the server currently runs the scripts that make its fences.
  const server = backend.wrapper?.spreads ?? backend
  for (const kind of ["replace", "load"] as const) {
    let remaining = [...first].flatMap(([key, old]) => (kindOf(old) === kind && generationsFor(key, old) ? key : []))
    const unfenced: Array<string> = []
    const wereFenced = new Set<string>()
    for (let attempt = 0; attempt < TagVersions.attempts && remaining.length > 0; attempt++) {
      const [keys, targets] = [remaining, remaining.map((key) => ({ key }))]
      // `isExact` is only for entries that carry their own expiry, where a server may keep an old one during a load.
      remaining = yield* Fill.run(backend, targets, { kind, isExact: false }, (fill) => {
        // "without": the key's server has no fences at all. "broken": taking the fence has failed, so try again.
        const groups = Object.groupBy(keys, (key) =>
          fill.isFenced(key) ? "fenced" : fill.lacksFences(key) ? "without" : "broken"
        )
        const { broken = [], fenced = [], without = [] } = groups
        unfenced.push(...without)
        for (const key of fenced) wereFenced.add(key)
        return Effect.map(write(fenced, fill), (refused) => [...refused, ...broken])
      })
    }
    // A full Redis has no room for a fence, but takes a version. So write without fences (`Fill.resume` takes none),
    // since without the new generation, the old values would stay.
    if (server.takesLeases?.() === true && remaining.length > 0 && !remaining.some((key) => wereFenced.has(key))) {
      const [keys, targets] = [remaining, remaining.map((key) => ({ key }))]
      remaining = yield* Fill.resume(backend, targets, kind, (fill) => write(keys, fill))
    }
    // On a server without fences, a lock and a flag make a concurrent `expireTags` repeat its expiry after this write.
    const writeUnderLock = (key: string) =>
      Unfenced.withoutUndoing(
        backend,
        key,
        Fill.resume(backend, [{ key }], kind, (fill) => write([key], fill))
      )
    failed.push(...remaining, ...(yield* Effect.forEach(unfenced, writeUnderLock, { concurrency: "unbounded" })).flat())
  }
  // A Redis that forbids scripts has no loaded entries to end.
  if (failed.length === 0 || server.takesLeases?.() === false) return all
  // The writes that have overtaken this one may have done its work. It fails only if a version still needs the change.
  const lacksGeneration = ([key, state]: readonly [string, State]) =>
    state._tag === "Version" && generationsFor(key, state)
  return [...(yield* read(backend, failed))].some(lacksGeneration) ? yield* keepsRefusing : all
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

/**
 * Whether somebody else has done the caller's work since `first`, by an expiry or by changing this generation.
 * `isSameBase` means that the version was not replaced, except by `keepStale` expiries, whose entries stay in use.
 */
const isDoneByOther = (state: State, first: State, name: keyof Generations.Generations): boolean => {
  if (state._tag !== "Version") return false
  if (first._tag === "Version" && TagState.isSameBase(state, first)) return state[name] !== first[name]
  return TagState.isExpiry(state) || state[name] !== undefined
}

/** Invalidates the loaded entries with these tags, and outdates the running loads that have the tags. */
export const endLoads = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
  const first = yield* read(backend, keys)
  TagVersions.outdateLoads(backend, first)
  yield* setGenerations(backend, first, (state, first) =>
    isDoneByOther(state, first, "loads") ? undefined : { loads: random() }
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
  // version. Creating a table's version here would also end all tenants' local values of that table.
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
    setGenerations(backend, closed, (state) => (TagState.isClosed(state) ? { outside: random() } : undefined)),
    () => closed
  )
