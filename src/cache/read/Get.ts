/** `get` and `getMany` of a store. They load nothing, so only a fresh value is a hit. */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import type { CommandError } from "../../core/backend/Backend.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as ExpectedTags from "../entry/ExpectedTags.ts"
import type { Call } from "../lookup/Call.ts"
import * as Lookup from "../lookup/Lookup.ts"
import { errorReply, type Reply, type Verdict } from "../lookup/LookupVerdict.ts"
import * as NearLookup from "../lookup/NearLookup.ts"
import * as Replies from "../lookup/Replies.ts"

type GetError = CommandError | Schema.SchemaError

type GetEffect<A, R> = Effect.Effect<Option.Option<A>, GetError, R>

export const one = <A, E, R>(call: Call<A, E, R>, key: string): GetEffect<A, R> => {
  if (call.bypass !== undefined) return fromReply(call, key, Replies.withoutAsking(key))
  // The near cache is asked first. If it has no reply, `options` are those for the read from the servers.
  return NearLookup.consult(call, call.caller.fiber, [key], ([nearReply], options) => {
    if (nearReply !== undefined) return fromReply(call, key, nearReply)
    // The tags that the entry probably has are read together with it, which saves a second round trip.
    const expectedTags = ExpectedTags.of(call, key)
    return Effect.matchEffect(Replies.fetch(call, key, expectedTags, options), {
      onFailure: (error) => fromReply(call, key, errorReply(error)),
      onSuccess: (read) => fromReply(call, key, Replies.examine(call, key, expectedTags, read))
    })
  })
}

const fromReply = <A, E, R>(call: Call<A, E, R>, key: string, reply: Eager.Maybe<Reply>): GetEffect<A, R> => {
  const verdict = Lookup.answer(call, key, reply)
  return Eager.isValue(verdict) ? resultOf(call, verdict) : Effect.flatMap(verdict, (one) => resultOf(call, one))
}

const resultOf = <A, E, R>(call: Call<A, E, R>, verdict: Verdict<A, E>): GetEffect<A, R> => {
  if (verdict._tag !== "Miss") return Effect.succeed(valueOf(verdict))
  if (verdict.error !== undefined) return Effect.fail(verdict.error)
  // A miss without an error may still be due to an unreachable server, which is then reported.
  return Effect.mapEager(Lookup.reportOutages(call, [verdict]), () => Option.none())
}

/** The results are in the order of the keys. */
export const many = <A, E, R>(
  call: Call<A, E, R>,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<Result.Result<Option.Option<A>, GetError>>, never, R> =>
  Effect.flatMap(Lookup.many(call, keys), (verdicts) => {
    const missing = verdicts.filter((verdict) => verdict._tag === "Miss").filter(({ error }) => error === undefined)
    return Effect.mapEager(Lookup.reportOutages(call, missing), () =>
      verdicts.map((verdict) =>
        verdict._tag === "Miss" && verdict.error !== undefined
          ? Result.fail(verdict.error)
          : Result.succeed(valueOf(verdict))
      )
    )
  })

const valueOf = <A, E>(verdict: Verdict<A, E>) => (verdict._tag === "Hit" ? Option.some(verdict.value) : Option.none())
