/**
 * Puts values in a transaction whose rollback this package would not see. Each entry's **envelope**, the JSON around
 * its value, gets a flag, so that reads with a load ignore it. Plain JSON has no envelope, so only this process
 * remembers its flag.
 *
 * After the commit, the entry is rewritten without the flag. That uses a **fence**, a token by which the server refuses
 * the rewrite if anybody has written or removed the key since. On a server without fences, the entries keep the flag,
 * and a further key records the commit.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Entry } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { announce } from "../../core/backend/Middleware.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { keyError } from "../../core/model/keyError.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as UncommittedJson from "../context/UncommittedJson.ts"
import { expiryOf, flagging, withoutFlag } from "../entry/EntryFormat.ts"
import * as Fill from "../flight/Fill.ts"
import { keyScopeOf } from "../removals/Invalidation.ts"
import * as Uncommitted from "../transactions/Uncommitted.ts"
import type * as Writes from "./Writes.ts"

export const flagged =
  (transactions: Uncommitted.Around, write: typeof Writes.put): typeof Writes.put =>
  (backend, entries, values, settings, caller) => {
    // The transaction's puts share one flag and one list of keys, for which `unflag` runs after the commit.
    const shared = Uncommitted.putsOf(transactions, backend, keyScopeOf(backend, caller.fiber), unflag)
    return Effect.flatMap(shared, (puts) => {
      if (puts.isCommitted) return write(backend, entries, values, settings, caller)
      const format = flagging(entries.format, puts.flag)
      const recorded = Effect.suspend(() => {
        const staleFor = format.hasEnvelope ? settings.staleFor : Uncommitted.plainJson
        for (const { key } of values) if (keyError(key) === undefined) puts.keys.set(key, staleFor)
        // A forked fiber's write may outlast the commit.
        return puts.isCommitted ? unflag(puts) : Effect.void
      })
      return Effect.ensuring(write(backend, { ...entries, format }, values, settings, caller), recorded)
    })
  }

/** The flagged keys, each with the milliseconds for which its store serves stale values. */
type Keys = ReadonlyMap<string, number>

/** How often the commit's caller reads a key that others keep writing. */
const attempts = 3

/** The milliseconds before each later attempt. If all fail, the flag stays, which costs loads. */
const pauses = [250, 1000, 4000, 15_000, 40_000]

const unflag = Effect.fnUntraced(function* ({ backend, keys, flag }: Uncommitted.Puts) {
  const [plain, enveloped] = [new Set<string>(), new Map<string, number>()]
  for (const [key, staleFor] of keys) {
    if (staleFor === Uncommitted.plainJson) plain.add(key)
    else enveloped.set(key, staleFor)
  }
  keys.clear()
  UncommittedJson.forgetCommitted(backend.context, plain, flag)
  let remaining: Remaining = { keys: enveloped, hasOutage: false }
  for (let attempt = 0; attempt < attempts && remaining.keys.size > 0 && !remaining.hasOutage; attempt++)
    remaining = yield* unflagOnce(backend, remaining.keys, flag)
  // Later attempts run in the background, but only if the client's closing will end them.
  if (remaining.keys.size > 0 && ClientContext.willClose(backend.context))
    yield* ClientContext.fork(backend.context, unflagLater(backend, remaining.keys, flag))
})

const unflagLater = Effect.fnUntraced(function* (backend: Backend, keys: Keys, flag: string) {
  let remaining = keys
  for (const pause of pauses) {
    if (remaining.size > 0) remaining = (yield* Effect.delay(unflagOnce(backend, remaining, flag), pause)).keys
  }
})

interface Remaining {
  readonly keys: Keys
  readonly hasOutage: boolean
}

const unflagOnce = (backend: Backend, keys: Keys, flag: string): Effect.Effect<Remaining> => {
  const [asked, targets] = [[...keys.keys()], Array.from(keys.keys(), (key) => ({ key }))]
  // `announce` tells this process's write listeners. `Fill.run` takes the fences, and `fill.store` sends them.
  return announce(backend.context, asked, undefined, () =>
    Fill.run(backend, targets, { kind: "replace", isExact: true }, (fill) => rewrite(backend, fill, keys, flag))
  )
}

/** Reads the entries, and stores them again without the flag. It gives the keys that may still have it. */
const rewrite = Effect.fnUntraced(function* (backend: Backend, fill: Fill.Fill, keys: Keys, flag: string) {
  // The read goes past any near cache and leaves nothing in it, and an outage must not pass for a miss.
  const reads = yield* backend.getMany([...keys.keys()], { fresh: true, strict: true, holdFor: 0, withTimeLeft: true })
  const now = yield* Clock.currentTimeMillis
  const rewritten: Array<Entry> = []
  const unfenced: Array<string> = []
  let longestTtl = 0
  const remaining = new Map<string, number>()
  for (const [[key, staleFor], read] of Batch.zip(keys, reads)) {
    const hit = Result.isSuccess(read) && read.success._tag === "Hit" ? read.success : undefined
    const value = hit && withoutFlag(hit.value, flag)
    if (value !== undefined || Result.isFailure(read)) remaining.set(key, staleFor)
    if (value === undefined) continue
    const timeLeft = Math.max(expiryOf(value) + staleFor - now, hit?.timeLeft ?? 0)
    if (fill.lacksFences(key)) {
      unfenced.push(key)
      longestTtl = Math.max(longestTtl, timeLeft)
    } else rewritten.push({ key, value, ttl: ttlForServer(timeLeft) })
  }
  const answers = rewritten.length === 0 ? [] : [...(yield* fill.store(rewritten, { strict: true }))]
  if (unfenced.length > 0) {
    const record = { key: ReservedKeys.commit(flag), value: true, ttl: ttlForServer(longestTtl) }
    const answer = yield* Effect.result(Batch.only(backend.put([record], { strict: true })))
    for (const key of unfenced) answers.push([key, answer])
  }
  for (const [key, answer] of answers) if (Result.getOrUndefined(answer) === "STORED") remaining.delete(key)
  const hasOutage = reads.some(Result.isFailure) || answers.some(([, one]) => Result.isFailure(one))
  return { keys: remaining, hasOutage }
})
