/**
 * Remembers the plain JSON that a client has put in **untracked** transactions, whose puts cannot wait for the commit,
 * and which may yet roll back. Other entries store a **flag** for that, the transaction's id
 * (`transactions/Uncommitted.ts`). Plain JSON has no room for it, so the client keeps the flag in memory, where other
 * clients cannot see it.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { Entry, Results } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import type { Written } from "../../core/model/Answer.ts"
import { perOwner, perProcess } from "../../core/model/perProcess.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { checksumOf } from "../partitions/PlainCopies.ts"

/** A value that was put. A collision of checksums only causes needless loads. */
interface Put {
  readonly checksum: number
  readonly flag: string
}

const maxKeys = 10_000

/** A key has several puts, since one may fail, and a user's own service may map one key to several entries. */
const maxPutsOfKey = 8

const ofClient = perOwner<ClientContext, { puts?: Lru<string, ReadonlyArray<Put>> }>("UncommittedJson", () => ({}))

/** Whether any client in this process has such puts. If none has, hits need no lookup here. */
const inProcess = perProcess("UncommittedJson/inProcess", () => ({ exist: false }))

const putsOf = (context: ClientContext) => (inProcess.exist ? ofClient(context).puts : undefined)

const update = (context: ClientContext, key: string, change: (puts: ReadonlyArray<Put>) => ReadonlyArray<Put>) => {
  const own = ofClient(context)
  inProcess.exist = true
  own.puts ??= new Lru(maxKeys)
  const puts = change(own.puts.get(key) ?? []).slice(-maxPutsOfKey)
  if (puts.length === 0) own.puts.delete(key)
  else own.puts.set(key, puts)
}

/** The flag under which the client has put this JSON, if any. */
export const flagOf = (context: ClientContext, key: string, json: unknown): string | undefined => {
  const puts = putsOf(context)?.use(key)
  if (puts === undefined) return undefined
  const checksum = checksumOf(json)
  return puts.findLast((put) => put.checksum === checksum)?.flag
}

/** Records that the client has stored an entry outside transactions, which may equal one that was rolled back. */
export const stored = (context: ClientContext, { key, value }: Entry): void => {
  if (putsOf(context)?.get(key) === undefined) return
  const checksum = checksumOf(value)
  update(context, key, (puts) => puts.filter((put) => put.checksum !== checksum))
}

/** Forgets the puts of a transaction that has committed, and the equal values that they have replaced. */
export const committed = (context: ClientContext, keys: Iterable<string>, flag: string): void => {
  for (const key of keys) {
    update(context, key, (puts) => {
      const last = puts.findLastIndex((put) => put.flag === flag)
      return puts.filter((put, at) => put.flag !== flag && (at > last || put.checksum !== puts[last]?.checksum))
    })
  }
}

/** Runs the user's put or add of entries. `flag` is given in an untracked transaction. */
export const writing = (
  context: ClientContext,
  entries: ReadonlyArray<Entry>,
  flag: string | undefined,
  write: Results<Written>
): Results<Written> => {
  if (flag === undefined) {
    if (putsOf(context) === undefined) return write
    return Effect.map(write, (answers) => {
      entries.forEach((entry, at) => {
        if (answers[at]?._tag === "Success" && answers[at].success === "STORED") stored(context, entry)
      })
      return answers
    })
  }
  const own = entries.map(({ key, value }) => ({ key, put: { checksum: checksumOf(value), flag } }))
  // A reader may find the value before the server's answer is here.
  for (const { key, put } of own) update(context, key, (puts) => [...puts, put])
  return Effect.onExit(write, (exit) =>
    Effect.sync(() => {
      for (const [at, { key, put }] of own.entries()) {
        const answer = Exit.isSuccess(exit) ? exit.value[at] : undefined
        const mayBeStored = answer?._tag !== "Success" || answer.success === "STORED"
        update(context, key, (puts) => [...puts.filter((other) => other !== put), ...(mayBeStored ? [put] : [])])
      }
    })
  )
}
