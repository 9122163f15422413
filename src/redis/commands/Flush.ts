/**
 * Removes all keys under the prefix. Tag versions go last, because an entry that a tag version has invalidated would be
 * valid again without it.
 *
 * A first scan removes the entries and lists the tag versions. If there are any, a second scan removes the entries that
 * were written meanwhile, and only then the listed versions go. An entry that is written later still has seen them, so
 * their absence invalidates it. A version that is not listed was made during the flush, and stays.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import type { NoMoreServers } from "../../model/GhostDBError.js"
import type { FlushResult } from "../../model/GhostDBService.js"
import { type CallEnvironment, now } from "./Call.js"
import { isRecent, type Moment, momentOf, Scans } from "./Scans.js"
import { ask, mastersOf, onAll, timeoutAt } from "./ServerCall.js"

const [tagMark, prefixMark] = [ReservedKeys.tag(""), ReservedKeys.prefix("")]

/** The most tag versions that are removed in one step. */
const step = 1000

/** The slots of a Cluster and their servers; undefined if no server says so in time. */
const layoutOf = (env: CallEnvironment): Effect.Effect<string | undefined> =>
  Effect.async((resume) => {
    const deadline = now(env) + env.settings.attemptTimeout
    const cancel = timeoutAt(env, deadline, () => resume(Effect.succeed(undefined)))
    env.connection.askLayout((layout) => {
      cancel()
      resume(Effect.succeed(layout))
    })
  })

const unlink = (env: CallEnvironment, keys: ReadonlyArray<string>, deadline: number) => {
  if (keys.length === 0) return Effect.void
  // The keys of a Cluster's command must be in one slot, and that may have moved.
  if (!env.connection.isCluster) return ask(env, undefined, deadline, [["unlink", ...keys]])
  return ask(
    env,
    undefined,
    deadline,
    keys.map((key) => ["unlink", key])
  )
}

/** Whether the key is that of a tag version, also of a client whose prefix is longer than this client's. */
const isVersion = (key: string): boolean => key.includes(tagMark) || key.includes(prefixMark)

/** Scans that remove entries, and find the keys of tag versions. */
type EntryScans = Scans<Array<string>>

const entryScans = (env: CallEnvironment): EntryScans =>
  new Scans<Array<string>>(
    env,
    () => [],
    (versions, keys, deadline) => {
      const entries: Array<string> = []
      for (const key of keys) (isVersion(key) ? versions : entries).push(key)
      return unlink(env, entries, deadline)
    }
  )

/** Removes the entries of all servers, and gives the keys of the tag versions; undefined if it has not seen all keys. */
const removeEntries = Effect.fnUntraced(function* (env: CallEnvironment, scans: EntryScans, deadline: number) {
  let layout = yield* layoutOf(env)
  while (true) {
    const answers = yield* onAll(env, (master) =>
      Effect.catchIf(
        scans.run(master, deadline),
        () => scans.isUnfinished(master),
        () => Effect.succeed(undefined)
      )
    )
    const versions = answers.map(({ answer }) => Option.getOrUndefined(answer))
    if (versions.includes(undefined)) return undefined
    const after = yield* layoutOf(env)
    if (after === undefined) return undefined
    if (after === layout) return versions.flatMap((keys) => keys ?? [])
    // Keys may have moved to a server that had been emptied.
    layout = after
  }
})

/** This is the work that remains after the first scan. */
interface SecondHalf {
  readonly versions: Array<string>
  /** The scans belong to these versions, since a scan counts only if it began after the versions were listed. */
  readonly scans: EntryScans
}

/** Runs the second half, and returns whether it is complete. The list of versions shrinks as they are removed. */
const finish = Effect.fnUntraced(
  function* (env: CallEnvironment, { scans, versions }: SecondHalf, deadline: number) {
    if (versions.length > 0 && (yield* removeEntries(env, scans, deadline)) === undefined) return false
    while (versions.length > 0) {
      const keys = versions.slice(-step)
      yield* unlink(env, keys, deadline)
      versions.length -= keys.length
    }
    return true
  },
  Effect.orElseSucceed(() => false)
)

/** Makes a function that flushes until a deadline. The next call resumes an unfinished flush. */
export const make = (env: CallEnvironment): ((deadline: number) => Effect.Effect<FlushResult, NoMoreServers>) => {
  const first = entryScans(env)
  let unfinished: (SecondHalf & Moment) | undefined
  return Effect.fnUntraced(function* (deadline) {
    yield* mastersOf(env)
    let rest: SecondHalf | undefined = unfinished !== undefined && isRecent(env, unfinished) ? unfinished : undefined
    unfinished = undefined
    if (rest === undefined) {
      const versions = yield* removeEntries(env, first, deadline)
      if (versions === undefined) return "ERR_FLUSH"
      rest = { versions, scans: entryScans(env) }
    }
    if (yield* finish(env, rest, deadline)) return "FLUSHED"
    unfinished = { ...rest, ...momentOf(env) }
    return "ERR_FLUSH"
  })
}
