/**
 * Remembers when the latest writes of keys were sent. A write that reaches the server late is refused if it has been
 * overtaken: if a write of its key that was sent after it has arrived first. The time of arrival would not do for that:
 * after a stall, each queued write would seem to have overtaken those behind it.
 *
 * The **record** is one string on each master. It has the time of the last flush, and then a hash table, whose buckets
 * list their most recently written keys. A key that has dropped out counts as not written, so that a busy server does
 * not refuse writes that are merely slow.
 *
 * The Lua here is spliced into the script of `Receipts.ts`, which defines `call` (`redis.pcall`), `find` and `sub`.
 */
import { keptFor } from "../../core/model/IdempotencyKey.ts"

/** What a write does. A `load` only caches what the source has, so it makes no earlier write outdated. */
export type WriteKind = "write" | "removal" | "load"

/** The end of the record's key. It has the form of the keys that record writes' outcomes, so that scans skip it too. */
export const recordName = "written:0"

const [buckets, keysPerBucket] = [1024, 8]

/** The bytes of a time, and of a key's fingerprint. */
const fieldSize = 6

const bucketSize = keysPerBucket * 2 * fieldSize

/**
 * The Lua that tells whether a missing key may be created, given `isCluster`. It may not while its slot moves, since
 * the same key on both servers would stop the migration. Only then does `MGET` fail for two missing keys.
 */
export const mayCreate = (key: string): string => `(not isCluster or not call('MGET', ${key}, ${key} .. '+').err)`

/**
 * The Lua that looks `KEYS[1]` up in the key `record`. It sets `writtenAt`, which is 0 for an unknown time, the key's
 * `fingerprint`, the `offset` of its bucket, and that `bucket` without the key.
 */
export const lookUp = `
  local hash = redis.sha1hex(KEYS[1])
  local start = ${fieldSize} + tonumber(sub(hash, -4), 16) % ${buckets} * ${bucketSize}
  writtenAt, offset, fingerprint = 0, string.format('%d', start), sub(hash, 1, ${fieldSize})
  bucket = call('GETRANGE', record, offset, string.format('%d', start + ${bucketSize - 1}))
  if type(bucket) ~= 'string' then bucket = '' end
  local at = find(bucket, fingerprint, 1, true)
  if at then
    if #bucket >= at + ${2 * fieldSize - 1} then writtenAt = struct.unpack('>I${fieldSize}', bucket, at + ${fieldSize}) end
    bucket = sub(bucket, 1, at - 1) .. sub(bucket, at + ${2 * fieldSize})
  end`

/** The Lua that defines `flushedAt`, which is 0 for an unknown time. */
export const lookUpFlush = `
  local head = call('GETRANGE', record, '0', '${fieldSize - 1}')
  local flushedAt = #head == ${fieldSize} and struct.unpack('>I${fieldSize}', head) or 0`

/**
 * The Lua that records `writtenAt` after {@link lookUp}. It must follow the caller's write: once a script has written
 * anything, a full server accepts its further writes. The condition says that the record exists or may be created.
 * The key goes to the front of its bucket, which drops the oldest key of a full one.
 */
export const remember = `
  if bucket ~= '' or call('PEXPIRE', record, '${keptFor}') == 1 or ${mayCreate("record")} then
    local latest = fingerprint .. struct.pack('>I${fieldSize}', writtenAt) .. sub(bucket, 1, ${bucketSize - 2 * fieldSize})
    call('SETRANGE', record, offset, latest)
    call('PEXPIRE', record, '${keptFor}')
  end`

/** A script on the record, whose argument is the time at which a flush begins. */
export const rememberFlush = `
redis.call('SETRANGE', KEYS[1], 0, struct.pack('>I${fieldSize}', ARGV[1]))
redis.call('PEXPIRE', KEYS[1], '${keptFor}')`
