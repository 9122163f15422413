/**
 * Lets the callers of one turn of the event loop share their reads of a tag version (the small entry that changes when
 * a tag expires), since many entries have the same tags. The process cannot learn of a write within a turn, so a shared
 * read is new enough for each of its callers.
 */
import type * as Result from "effect/Result"
import type { Read } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import { type CallEnvironment, type Start, start as startAlone } from "./RedisCall.ts"

type Reader = (result: Result.Result<Read, NoMoreServers>) => void

/**
 * The callers that wait for each tag version in this turn of the event loop, by environment and key. Commands with
 * different timeouts have different environments, and so share no read.
 */
const readersThisTick = new Map<CallEnvironment, Map<string, Array<Reader>>>()

const endTick = () => readersThisTick.clear()

export const start: Start<Read> = (env, key, request, startedAt, caller, reader, batch) => {
  if (!ReservedKeys.isTagVersion(key)) return startAlone(env, key, request, startedAt, caller, reader, batch)
  if (readersThisTick.size === 0) process.nextTick(endTick)
  const byKey = readersThisTick.get(env) ?? new Map<string, Array<Reader>>()
  if (byKey.size === 0) readersThisTick.set(env, byKey)
  if (byKey.get(key)?.push(reader) !== undefined) return
  const readers = [reader]
  byKey.set(key, readers)
  const answerAll: Reader = (result) => {
    byKey.delete(key)
    for (const one of readers.splice(0)) one(result)
  }
  // The read belongs to no single caller, so it goes on if the first is interrupted.
  startAlone(env, key, request, startedAt, undefined, answerAll, batch)
}
