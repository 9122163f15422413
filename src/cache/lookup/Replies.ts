/**
 * Asks for keys, and gives a **reply** for each: the parsed entry with the result of checking its tags, a miss, or an
 * error. The tags that an entry is **expected** to have are read in the same request. `NearLookup` takes what it can
 * from a near cache, in this process's memory, and leaves the rest to the servers.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { KeyResult, Read, ReadOptions } from "../../core/backend/Backend.ts"
import { miss } from "../../core/model/Answer.ts"
import { keyError } from "../../core/model/keyError.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Entries from "../entry/Entries.ts"
import type { Found, Missed } from "../entry/EntryFormat.ts"
import * as ExpectedTags from "../entry/ExpectedTags.ts"
import type { Expected } from "../tags/Prefetched.ts"
import type { Call } from "./Call.ts"
import { errorReply, type Reply } from "./LookupVerdict.ts"
import * as NearLookup from "./NearLookup.ts"

/** {@link examine} must follow. */
export const fetch = <A, E, R>(call: Call<A, E, R>, key: string, expected: Expected, options: ReadOptions) =>
  NearLookup.onServers(call, expected, options, (options) =>
    Entries.fetch(call.backend, call.entries, key, expected, options)
  )

/** Turns the result of {@link fetch} into a reply. That is an effect if further tags have to be read. */
export const examine = <A, E, R>(
  call: Call<A, E, R>,
  key: string,
  expected: Expected,
  read: Read | Found | Missed
): Eager.Maybe<Reply> => {
  const examined = Entries.examine(call.backend, call.entries, key, read)
  return Effect.isEffect(examined)
    ? Effect.mapEager(examined, ([result]) => (result ? learnTags(call, expected, replyOf(result)) : miss))
    : learnTags(call, expected, examined)
}

/** Lets later lookups expect the tags of the entry that was found. */
const learnTags = <A, E, R>(call: Call<A, E, R>, expected: Expected | undefined, reply: Reply): Reply => {
  if (expected !== undefined && reply._tag === "Found" && reply.entry._tag === "Success")
    ExpectedTags.learn(call, reply.key, expected, reply.compared?.entry?.tagKeys)
  return reply
}

export const ask = <A, E, R>(call: Call<A, E, R>, key: string, options: ReadOptions): Effect.Effect<Reply> => {
  const expected = ExpectedTags.of(call, key)
  return Effect.matchEffect(fetch(call, key, expected, options), {
    onFailure: (error) => Effect.succeed(errorReply(error)),
    onSuccess: (read) => Eager.toEffect(examine(call, key, expected, read))
  })
}

/** Asks for keys in one operation. The replies are in the order of the keys. */
export const askMany = <A, E, R>(
  call: Call<A, E, R>,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<Reply>> => {
  if (call.bypass !== undefined) return Effect.succeed(keys.map(withoutAsking))
  return Effect.withFiber((fiber) =>
    NearLookup.consult(call, fiber, keys, (nearReplies, options): Effect.Effect<ReadonlyArray<Reply>> => {
      if (nearReplies.length === 0) return fetchMany(call, keys, options)
      if (nearReplies.every((reply) => reply !== undefined)) return Effect.succeed(nearReplies)
      const others = keys.filter((_, at) => nearReplies[at] === undefined)
      return Effect.map(fetchMany(call, others, options), (fetched) => {
        let next = 0
        return nearReplies.map((reply) => reply ?? fetched[next++] ?? miss)
      })
    })
  )
}

const fetchMany = <A, E, R>(
  call: Call<A, E, R>,
  keys: ReadonlyArray<string>,
  options: ReadOptions
): Effect.Effect<ReadonlyArray<Reply>> => {
  const expected = keys.map((key) => ExpectedTags.of(call, key))
  const all = ExpectedTags.union(expected)
  return Effect.map(
    NearLookup.onServers(call, all, options, (options) =>
      Entries.findMany(call.backend, call.entries, keys, all, options)
    ),
    (results) => results.map((result, at) => learnTags(call, expected[at], replyOf(result)))
  )
}

/** The reply for a call that bypasses the cache. It still refuses a key that every server would refuse. */
export const withoutAsking = (key: string): Reply => {
  const error = keyError(key)
  return error === undefined ? miss : errorReply(error)
}

const replyOf = (result: KeyResult<Found | Missed>): Reply =>
  Result.isSuccess(result) ? result.success : errorReply(result.failure)
