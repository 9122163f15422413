/**
 * The snapshot of a node: read when it starts, written from time to time and when it ends, as long as the file is its
 * own.
 */

import { randomUUID } from "node:crypto"
import { access, constants, mkdir, rm } from "node:fs/promises"
import { hostname } from "node:os"
import { dirname } from "node:path"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Dialect } from "../../model/Dialect.js"
import type { WriteLog } from "../node/Fences.js"
import type { Past } from "../node/Handover.js"
import type { OffHeapKeyspace } from "./OffHeapKeyspace.js"
import * as Snapshot from "./Snapshot.js"
import * as SnapshotOwner from "./SnapshotOwner.js"
import * as WrittenSince from "./WrittenSince.js"

export interface NodeSnapshotOptions {
  readonly file: string
  readonly entries: OffHeapKeyspace
  readonly dialect: Dialect
  /** The interface on which the node listens: with the machine's name, it tells nodes of one file apart. */
  readonly host: string
  readonly interval: Duration.Duration
}

/** How writing the file went. */
export interface SnapshotFigures {
  /** When the last one was written, in milliseconds since the epoch. */
  readonly at: number | undefined
  /** How long that took, in milliseconds. */
  readonly time: number | undefined
  readonly bytes: number | undefined
  readonly failures: number
}

export interface NodeSnapshot {
  readonly figures: () => SnapshotFigures
  /** What the node knows from its last run. */
  readonly past: Past
  /** Must be told of each write. */
  readonly log: WriteLog
  /**
   * The node serves: from now on its entries are written, for the last time when the scope closes, with what it then
   * knows.
   */
  readonly begin: (known: (now: number) => Past) => Effect.Effect<void, never, Scope.Scope>
}

/**
 * How long the last snapshot may take, so that the process ends before its supervisor kills it, as examples/deploy has
 * it. Gigabytes take half a minute and more: on a cloud's disk, or as entries of a few bytes.
 */
const lastSnapshotTime = Duration.seconds(100)

/** In milliseconds. A node that has been away from its file for longer has been replaced, and does not start again. */
const longestRestart = 600_000

/** How many other nodes a file remembers. */
const maxOthers = 100

const messageOf = (cause: unknown): string => (cause instanceof Error ? cause.message : String(cause))

/** Makes the folder, for its user alone, and fails if nothing can be written there. */
const prepare = async (folder: string): Promise<void> => {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  await access(folder, constants.W_OK)
}

/** Reads the file if it is the node's own. Whatever is wrong with it or with its folder, the node starts. */
export const make = ({
  dialect,
  entries,
  file,
  host,
  interval
}: NodeSnapshotOptions): Effect.Effect<NodeSnapshot, never, Scope.Scope> =>
  Effect.gen(function* () {
    const node = `${hostname()} ${host}`
    /** Other nodes that would keep their entries in the file. */
    const others = new Set<string>()
    /** The node that does, if it is not this one. */
    let owner: string | undefined
    /** When that one was first found to be away. */
    let awaySince: number | undefined
    let mark: SnapshotOwner.Mark | undefined
    let figures: SnapshotFigures = { at: undefined, time: undefined, bytes: undefined, failures: 0 }

    const startedAt = yield* Clock.currentTimeMillis
    let past: Past = { since: startedAt, standsInSince: startedAt }
    let known = (_: number): Past => past
    /** The name of the snapshot that is there. */
    let id: string | undefined
    /** What was written since that snapshot, and since the one that is being written. */
    let sinceLast: WrittenSince.WrittenSince | undefined
    let sinceNext: WrittenSince.WrittenSince | undefined

    const addOther = (name: string) => {
      if (name !== node && others.size < maxOthers) others.add(name)
    }

    const unmark = Effect.promise(async () => {
      await mark?.remove()
      mark = undefined
    })

    /** Marks the file as this node's, unless another one has it. */
    const claim = Effect.tryPromise({
      try: async () => {
        owner = await SnapshotOwner.ownerOf(file, node)
        if (owner === undefined) mark = await SnapshotOwner.mark(file, node, addOther)
        else addOther(owner)
      },
      catch: messageOf
    }).pipe(
      // Not every file system has sockets: there, the operator alone keeps nodes apart.
      Effect.catchAll((message) => Effect.logDebug(`cannot mark the snapshot: ${message}`))
    )

    /** Takes over the file of a node that does not come back. */
    const takeOver = Effect.gen(function* () {
      const now = yield* Clock.currentTimeMillis
      const found = yield* Effect.promise(() => SnapshotOwner.ownerOf(file, node).catch(() => undefined))
      awaySince = found === undefined ? (awaySince ?? now) : undefined
      if (awaySince !== undefined && now - awaySince >= longestRestart) yield* claim
    })

    /** Counts and logs a failure; the old file stays. */
    const logged = (self: Effect.Effect<void, unknown>) =>
      Effect.catchAll(self, (cause) => {
        figures = { ...figures, failures: figures.failures + 1 }
        return Effect.annotateLogs(Effect.logError(`cannot write the snapshot: ${messageOf(cause)}`), { file })
      })

    const ready = Effect.tryPromise({ try: () => prepare(dirname(file)), catch: (error) => error })

    const checkOwner = Effect.suspend(() =>
      owner === undefined
        ? Effect.void
        : Effect.fail(`it is that of another node, ${owner}. Each node needs a folder or a port of its own`)
    )

    const recordFor = (id: string) =>
      Effect.try({ try: () => new WrittenSince.WrittenSince(file, id), catch: (error) => error })

    const save = (limit = Duration.infinity, isLast = false) =>
      Effect.gen(function* () {
        yield* ready
        if (owner === undefined && !(yield* Effect.promise(async () => mark?.holds()))) yield* claim
        yield* checkOwner
        const about = { id: randomUUID(), ...known(yield* Clock.currentTimeMillis) }
        if (!isLast) sinceNext = yield* recordFor(about.id)
        const writing = Snapshot.write(file, entries, dialect, { about, limit, nodes: [node, ...others] })
        const [time, written] = yield* Effect.onError(Effect.timed(writing), () =>
          Effect.sync(() => {
            sinceNext?.remove()
            sinceNext = undefined
          })
        )
        sinceLast?.remove()
        sinceLast = sinceNext
        sinceNext = undefined
        const at = yield* Clock.currentTimeMillis
        figures = { ...figures, at, time: Duration.toMillis(time), bytes: written.bytes }
        yield* Effect.logDebug("wrote the snapshot").pipe(Effect.annotateLogs({ file, entries: written.entries }))
      }).pipe(logged)

    const restore = Effect.gen(function* () {
      yield* Effect.promise(() => Snapshot.removeUnfinished(file))
      const choose: Snapshot.Reading["choose"] = (about, writtenAt) => {
        // Release 0.1.0 gives them no name.
        id = typeof about.id === "string" ? about.id : "0"
        const found = WrittenSince.read(file, id)
        const numberOr = (member: unknown, other: number) => (typeof member === "number" ? member : other)
        past = {
          since: found?.lostStamp === true ? startedAt : numberOr(about.since, 0),
          era: found?.lostStamp !== true && typeof about.era === "string" ? about.era : undefined,
          until: found?.until ?? numberOr(about.until, writtenAt),
          standsInSince: found === undefined ? numberOr(about.standsInSince, startedAt) : startedAt
        }
        return found?.isWritten
      }
      const restored = yield* Snapshot.read(file, { choose, entries, dialect, node, now: startedAt })
      if (restored === undefined) return
      const { nodes, problem } = restored
      // A stamp may have been among what did not fit into less memory, or could not be read.
      if (entries.evictions > 0 || problem !== undefined) past = { ...past, since: startedAt, era: undefined }
      for (const name of nodes) addOther(name)
      if (nodes.indexOf(node) > 0) {
        owner = nodes[0]
        return yield* unmark
      }
      yield* (
        problem === undefined
          ? Effect.logInfo("read the snapshot")
          : Effect.annotateLogs(Effect.logWarning(`read what is whole of the snapshot: ${problem}`), {
              kept: yield* Snapshot.keep(file)
            })
      ).pipe(Effect.annotateLogs({ file, entries: restored.entries }))
    })

    yield* logged(ready)
    yield* claim
    if (owner === undefined) yield* restore
    yield* logged(checkOwner)

    /**
     * Begins to record the writes since the snapshot that is there: one for which that fails would bring back old
     * values.
     */
    const record = (id: string) =>
      recordFor(id).pipe(
        Effect.map((made) => {
          sinceLast = made
          WrittenSince.removeOthers(file, id)
        }),
        Effect.tapError(() => Effect.promise(() => rm(file, { force: true }).catch(() => {})))
      )

    let hasServed = false
    // Where it cannot serve, the file may be that of a node that does.
    yield* Effect.addFinalizer(() => Effect.zipRight(hasServed ? save(lastSnapshotTime, true) : Effect.void, unmark))
    return {
      figures: () => figures,
      past,
      log: {
        written: (key, length) => {
          sinceLast?.written(key, length)
          sinceNext?.written(key, length)
        },
        allWritten: () => {
          sinceLast?.allWritten()
          sinceNext?.allWritten()
        },
        stamped: () => {
          sinceLast?.stamped()
          sinceNext?.stamped()
        }
      },
      begin: Effect.fnUntraced(function* (what) {
        known = what
        hasServed = true
        if (owner === undefined && id !== undefined) yield* logged(record(id))
        yield* Effect.addFinalizer(() => Effect.sync(() => mark?.end()))
        const next = Effect.suspend(() => (owner === undefined ? save() : Effect.zipRight(takeOver, save())))
        yield* Effect.forkScoped(Effect.forever(Effect.delay(next, interval)))
      })
    }
  })
