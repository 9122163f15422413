/**
 * Remembers the values that a client has put in **untracked** transactions: those whose rollback this package does not
 * hear of, so that a put cannot wait for the commit. Such a value has a **flag**, its transaction's id, until the
 * commit. A read that can load does not serve a flagged value, which may have been rolled back.
 *
 * Most entries store their flag (`transactions/Uncommitted.ts`). An entry in **plain JSON** is the bare value, with no
 * room for one. So the client keeps the flag here, by key and checksum of the value, where other clients cannot see it.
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

/**
 * Several puts of a key are remembered, since any of them may be what a read finds: a later put may fail, and a user's
 * wrapper around the client may map one key to several entries.
 */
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

/**
 * Records that the client has stored an entry outside transactions. Its value is valid, so it loses the flag of any
 * equal value that was put in a transaction.
 */
export const stored = (context: ClientContext, { key, value }: Entry): void => {
  if (putsOf(context)?.get(key) === undefined) return
  const checksum = checksumOf(value)
  update(context, key, (puts) => puts.filter((put) => put.checksum !== checksum))
}

/**
 * Forgets the puts of a transaction that has committed. Earlier puts of the value that it put last are forgotten too,
 * or their flags would keep that committed value from being served.
 */
export const forgetCommitted = (context: ClientContext, keys: Iterable<string>, flag: string): void => {
  for (const key of keys) {
    update(context, key, (puts) => {
      const last = puts.findLastIndex((put) => put.flag === flag)
      return puts.filter((put, at) => put.flag !== flag && (at > last || put.checksum !== puts[last]?.checksum))
    })
  }
}

/** Runs the user's put or add of `entries`, and records its values. `flag` is given in an untracked transaction. */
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
  // The puts are recorded before the write, since a reader may find a value before the server's answer is here.
  // Afterwards, each put becomes its key's latest, or is forgotten if the server has said that it stored nothing.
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
