/**
 * Puts values in a transaction whose rollback this package would not see. Each entry is flagged as uncommitted, so that
 * reads with a load ignore it, and the flag is taken off after the commit. That rewrite uses a **fence**, a token by
 * which the server refuses it if anybody has written or removed the key since. A server without fences could not ensure
 * that, so its entries keep the flag, and a further key records the commit.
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
import { placeOf } from "../removals/Invalidation.ts"
import * as Uncommitted from "../transactions/Uncommitted.ts"
import type * as Writes from "./Writes.ts"

/** Makes a put or an add flag its values until the transaction has committed. */
export const flagged =
  (around: Uncommitted.Around, write: typeof Writes.put): typeof Writes.put =>
  (backend, entries, values, settings, caller) =>
    Effect.flatMap(Uncommitted.putsOf(around, backend, placeOf(backend, caller.fiber), unflag), (puts) => {
      if (puts.isCommitted) return write(backend, entries, values, settings, caller)
      const format = flagging(entries.format, puts.flag)
      // A forked fiber's write may outlast the commit.
      const recorded = Effect.suspend(() => {
        for (const { key } of values)
          if (keyError(key) === undefined) puts.keys.set(key, format.isExact ? settings.staleFor : undefined)
        return puts.isCommitted ? unflag(puts) : Effect.void
      })
      return Effect.ensuring(write(backend, { ...entries, format }, values, settings, caller), recorded)
    })

/** By key, the milliseconds for which its store serves stale values. */
type Keys = ReadonlyMap<string, number>

/** How often the commit's caller reads a key that others keep writing. */
const attempts = 3

/** The milliseconds before each later attempt. If all fail, the flag stays, which costs loads. */
const pauses = [250, 1000, 4000, 15_000, 40_000]

const unflag = Effect.fnUntraced(function* ({ backend, keys, flag }: Uncommitted.Puts) {
  const [plain, exact] = [new Set<string>(), new Map<string, number>()]
  for (const [key, staleFor] of keys) {
    if (staleFor === undefined) plain.add(key)
    else exact.set(key, staleFor)
  }
  keys.clear()
  UncommittedJson.committed(backend.context, plain, flag)
  let left: Left = { keys: exact, hasOutage: false }
  for (let attempt = 0; attempt < attempts && left.keys.size > 0 && !left.hasOutage; attempt++)
    left = yield* unflagOnce(backend, left.keys, flag)
  if (left.keys.size > 0 && ClientContext.willClose(backend.context))
    yield* ClientContext.fork(backend.context, unflagLater(backend, left.keys, flag))
})

const unflagLater = Effect.fnUntraced(function* (backend: Backend, keys: Keys, flag: string) {
  let left = keys
  for (const pause of pauses) {
    if (left.size > 0) left = (yield* Effect.delay(unflagOnce(backend, left, flag), pause)).keys
  }
})

/** The keys that may still have the flag after an attempt. */
interface Left {
  readonly keys: Keys
  readonly hasOutage: boolean
}

const unflagOnce = (backend: Backend, keys: Keys, flag: string): Effect.Effect<Left> => {
  const [asked, targets] = [[...keys.keys()], Array.from(keys.keys(), (key) => ({ key }))]
  return announce(backend.context, asked, undefined, () =>
    Fill.run(backend, targets, { kind: "replace", isExact: true }, (fill) => rewrite(backend, fill, keys, flag))
  )
}

const rewrite = Effect.fnUntraced(function* (backend: Backend, fill: Fill.Fill, keys: Keys, flag: string) {
  const reads = yield* backend.getMany([...keys.keys()], { fresh: true, strict: true, holdFor: 0, withTimeLeft: true })
  const now = yield* Clock.currentTimeMillis
  const due: Array<Entry> = []
  const unfenced: Array<string> = []
  let longest = 0
  const left = new Map<string, number>()
  for (const [[key, staleFor], read] of Batch.zip(keys, reads)) {
    const hit = Result.isSuccess(read) && read.success._tag === "Hit" ? read.success : undefined
    const value = hit && withoutFlag(hit.value, flag)
    if (value !== undefined || Result.isFailure(read)) left.set(key, staleFor)
    if (value === undefined) continue
    const timeLeft = Math.max(expiryOf(value) + staleFor - now, hit?.timeLeft ?? 0)
    if (fill.lacksFences(key)) {
      unfenced.push(key)
      longest = Math.max(longest, timeLeft)
    } else due.push({ key, value, ttl: ttlForServer(timeLeft) })
  }
  const answers = due.length === 0 ? [] : [...(yield* fill.store(due, { strict: true }))]
  if (unfenced.length > 0) {
    const record = { key: ReservedKeys.commit(flag), value: true, ttl: ttlForServer(longest) }
    const answer = yield* Effect.result(Batch.only(backend.put([record], { strict: true })))
    for (const key of unfenced) answers.push([key, answer])
  }
  for (const [key, answer] of answers) if (Result.getOrUndefined(answer) === "STORED") left.delete(key)
  return { keys: left, hasOutage: reads.some(Result.isFailure) || answers.some(([, one]) => Result.isFailure(one)) }
})
