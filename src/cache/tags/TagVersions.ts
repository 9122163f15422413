/**
 * Reads and writes the versions of tags. GhostDB cannot list keys, so expiring a tag only writes a new version, and a
 * reader compares each entry with the versions of its tags: see `SeenVersions`.
 *
 * A version is stored as `{ "at": <milliseconds since 1970>, "id": <random> }`, and is later than the one it replaces.
 * A process that reads an earlier version than it remembers, or none, knows that the server has lost one, and writes a
 * new one. A node of this package needs no such help, because its misses name an epoch.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Backend, CommandError, Entry, KeyResult, Read, ReadOptions } from "../../backend/Backend.js"
import * as Batch from "../../backend/Batch.js"
import * as ClientContext from "../../backend/ClientContext.js"
import { Hit } from "../../model/Answer.js"
import { fromEither } from "../../model/fromEither.js"
import { Ttl } from "../../model/Ttl.js"
import * as Fibers from "../../runtime/Fibers.js"
import { Lru } from "../../runtime/Lru.js"
import * as Fill from "../flight/Fill.js"
import * as SingleFlight from "../flight/SingleFlight.js"
import * as TagState from "./TagState.js"

type State = TagState.TagState

/** The states of tags, by the keys of their versions. */
export type States = ReadonlyMap<string, KeyResult<State>>

/** A client remembers at most this many versions, and drops the least recently used. */
const capacity = 10_000

/** The latest versions that one client has seen or written. */
class Memory {
  readonly #latest = new Lru<string, { readonly state: State; readonly order: number }>(capacity)
  /** This counts the versions that the client has learned of. */
  order = 0
  isWatchingNodes = false

  latest(key: string): State | undefined {
    return this.#latest.get(key)?.state
  }

  keys(): ReadonlyArray<string> {
    return Array.from(this.#latest, ([key]) => key)
  }

  remember(key: string, state: State): void {
    this.#latest.set(key, { state, order: this.order++ })
  }

  /** Whether the client already knew the latest version of the key when {@link order} had this value. */
  knew(key: string, order: number): boolean {
    return (this.#latest.get(key)?.order ?? order) < order
  }

  /** Whether the client knows a later version than this one. */
  isBehind(key: string, state: State): boolean {
    return TagState.isLater(this.latest(key) ?? state, state)
  }

  /** A new version with the current time, but later than the known one. */
  next(key: string, now: number, kept?: State): State {
    return TagState.make(Math.max(now, (this.latest(key)?.at ?? now - 1) + 1), kept)
  }

  /** Makes a new version, which takes effect in this process even if the server does not store it. */
  expire(key: string, now: number): Entry {
    const state = this.next(key, now)
    this.remember(key, state)
    return entryOf(key, state)
  }

  /** The state that a server has answered with. It is remembered if it is later than the known one. */
  see(key: string, read: Read): State {
    const state = read._tag === "Miss" ? TagState.missing(read.fence) : TagState.fromJson(read.value)
    if (state._tag !== "Missing" && TagState.isLater(state, this.latest(key) ?? TagState.unknown))
      this.remember(key, state)
    return state
  }
}

export const memoryOf: (context: ClientContext.ClientContext) => Memory = /* @__PURE__ */ ClientContext.slot(
  () => new Memory()
)

const entryOf = (key: string, state: State): Entry => ({ key, value: TagState.toJson(state), ttl: Ttl.forever })

const statesOf = (memory: Memory, keys: ReadonlyArray<string>, results: ReadonlyArray<KeyResult<Read>>): States =>
  Batch.zip(
    keys,
    results.map((result, at) => Either.map(result, (read) => memory.see(keys[at] ?? "", read)))
  )

/** The latest states of tags. With `fresh`, they come neither from a near cache nor from a raft follower. */
export const read = (backend: Backend, keys: ReadonlyArray<string>, fresh: boolean): Effect.Effect<States> =>
  Effect.map(readBeside(backend, [], keys, { fresh }), ({ states }) => states)

/**
 * Reads entries and the states of tags in one round trip. The read is strict for all of them, because an outage must not
 * pass for a missing version.
 */
export const readBeside = (
  backend: Backend,
  entryKeys: ReadonlyArray<string>,
  keys: ReadonlyArray<string>,
  options: ReadOptions
): Effect.Effect<{ readonly reads: ReadonlyArray<KeyResult<Read>>; readonly states: States }> =>
  Effect.suspend(() => {
    const memory = memoryOf(backend.context)
    const { order } = memory
    return Effect.flatMap(backend.getMany(entryKeys.concat(keys), { ...options, strict: true }), (results) => {
      const reads = results.slice(0, entryKeys.length)
      const states = statesOf(memory, keys, results.slice(entryKeys.length))
      const behind = keys.filter((key) => {
        const state = states.get(key)
        return state?._tag === "Right" && memory.isBehind(key, state.right)
      })
      if (behind.length === 0) return Effect.succeed({ reads, states })
      const later = options.fresh === true ? repair(backend, behind, order) : read(backend, behind, true)
      return Effect.map(later, (later) => ({ reads, states: new Map([...states, ...later]) }))
    })
  })

/**
 * Replaces the versions that a server has lost, which are those that the client knew before it read them. It writes new
 * ones, because the remembered ones could revive entries that a later version has invalidated.
 */
const repair = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>, order: number) {
  const memory = memoryOf(backend.context)
  // The new time is as early as possible, because entries of the first release are compared by time.
  const entries = keys.filter((key) => memory.knew(key, order)).map((key) => memory.expire(key, 0))
  const states = keys.map((key): KeyResult<State> => Either.right(memory.latest(key) ?? TagState.missing()))
  if (entries.length > 0) yield* backend.put(entries)
  return Batch.zip(keys, states)
})

/** From the first call on, reads the remembered versions whenever a node returns, since it may have kept older ones. */
const watchNodes = (backend: Backend): Effect.Effect<void> =>
  Effect.suspend(() => {
    const { admin, context } = backend
    const memory = memoryOf(context)
    // A user's own service may have an endless topology stream, and no scope to end this fiber.
    if (memory.isWatchingNodes || context.scope === undefined) return Effect.void
    memory.isWatchingNodes = true
    let live = new Set<string>()
    const watch = Stream.runForEach(admin.topology, (topology) => {
      const before = live
      live = new Set(topology.live.map(({ node }) => node))
      const hasReturned = before.size > 0 && [...live].some((node) => !before.has(node))
      return hasReturned ? read(backend, memory.keys(), true) : Effect.void
    })
    return Effect.asVoid(ClientContext.forkWatcher(context, watch))
  })

/**
 * Expires tags. `keepStale` is given up for a tag that others write during all `attempts`, or whose version was lost,
 * because the version that it would replace may have kept nothing.
 */
export const expire = (
  backend: Backend,
  keys: ReadonlyArray<string>,
  keepStale = false,
  attempts = 3
): Effect.Effect<void, CommandError> =>
  Effect.gen(function* () {
    const startedAt = Fibers.now(yield* Effect.clock)
    if (!keepStale || attempts === 0)
      return yield* Effect.asVoid(writeVersions(backend, keys, { startedAt }, undefined))
    const refused = yield* Fill.run(
      backend,
      keys.map((key) => ({ key })),
      { kind: "replace", isExact: false },
      (fill) => writeVersions(backend, keys, { startedAt }, fill)
    )
    if (refused.length > 0) yield* expire(backend, refused, true, attempts - 1)
  })

/** Expires tags, and fails in an outage even if the back end fails open. */
export const expireStrictly = (backend: Backend, keys: ReadonlyArray<string>): Effect.Effect<void, CommandError> =>
  Effect.flatMap(Effect.clock, (clock) =>
    Effect.asVoid(writeVersions(backend, keys, { startedAt: Fibers.now(clock), strict: true }, undefined))
  )

/**
 * Writes versions that are later than the stored ones, which it reads first because clocks may differ. With a fill, they
 * keep stale values where they can. It returns the keys that the fill has refused.
 */
const writeVersions = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  { startedAt, strict }: { readonly startedAt: number; readonly strict?: true },
  fill: Fill.Fill | undefined
) {
  const { context, failsOpen } = backend
  const memory = memoryOf(context)
  const states = statesOf(memory, keys, yield* backend.getMany(keys, { fresh: true, strict: true }))
  const now = yield* Clock.currentTimeMillis
  const [hard, soft]: [Array<Entry>, Array<Entry>] = [[], []]
  for (const [key, state] of states) {
    if (fill === undefined || Either.isLeft(state) || memory.isBehind(key, state.right))
      hard.push(memory.expire(key, now))
    else soft.push(entryOf(key, memory.next(key, now, state.right)))
  }
  SingleFlight.of(context).outdate(states)
  yield* watchNodes(backend)
  // Reading and writing share one deadline. If reading has used it up, its error is the one to report.
  const isLate = Fibers.now(yield* Effect.clock) >= startedAt + context.deadline
  if (isLate && (strict || !failsOpen)) yield* fromEither(Either.all([...states.values()]))
  const written = yield* backend.put(hard, { startedAt, strict })
  const answers = fill === undefined ? [] : [...(yield* fill.store(soft, { startedAt }))]
  yield* fromEither(Either.all([...written, ...answers.map(([, answer]) => answer)]))
  return answers.flatMap(([key, answer]) => (Either.isRight(answer) && answer.right === "REFUSED" ? key : []))
})

/** The latest version of a key that has just been read. It is none if there never was one, or if it was lost. */
export const settle = (backend: Backend, key: string, found: Read): Effect.Effect<Option.Option<State>> =>
  Effect.suspend(() => {
    const memory = memoryOf(backend.context)
    const state = memory.see(key, found)
    if (state._tag === "Missing") return Effect.succeedNone
    if (!memory.isBehind(key, state)) return Effect.succeedSome(state)
    return Effect.map(read(backend, [key], true), (states) => {
      const later = states.get(key)
      return later?._tag === "Right" && later.right._tag !== "Missing" ? Option.some(later.right) : Option.none()
    })
  })

/** The latest version of a key, or a new one if there is none. Of several that are made at once, one wins. */
export const readOrMake = (backend: Backend, key: string): Effect.Effect<State, CommandError> =>
  Effect.gen(function* () {
    const latest = Effect.flatMap(backend.get(key), (found) => settle(backend, key, found))
    const current = yield* latest
    if (Option.isSome(current)) return current.value
    const memory = memoryOf(backend.context)
    const { at, id } = memory.next(key, yield* Clock.currentTimeMillis)
    const entry = { key, value: { at, id }, ttl: Ttl.forever }
    if ((yield* Batch.only(backend.add([entry]))) !== "STORED") {
      // Another process has just made one, or the reply was lost. Otherwise the stored value is not a version.
      const other = yield* latest
      if (Option.isSome(other)) return other.value
      yield* Batch.only(backend.put([entry]))
    }
    return memory.see(key, new Hit(entry.value))
  })
