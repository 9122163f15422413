/**
 * Remembers when the latest writes of keys were sent, so that a late write can tell whether it has been overtaken. The
 * time of arrival would not do: after a stall, each queued write would seem to have overtaken those behind it.
 *
 * The record is one string on each master. It has the time of the last flush, and then a hash table, whose buckets list
 * their most recently written keys. A key that has dropped out counts as not written, so that a busy server does not
 * refuse writes that are merely slow.
 */
import { keptFor } from "../../core/model/IdempotencyKey.ts"

/** What a write does. A `load` stores what nobody has written, so it overtakes nothing. */
export type WriteKind = "write" | "removal" | "load"

/** Takes the place of a sender and a group of lanes, so that the record counts as a key of receipts. */
export const recordName = "written:0"

const [buckets, keysPerBucket] = [1024, 8]

/** The bytes of a time, and of a key's fingerprint. */
const fieldSize = 6

const bucketSize = keysPerBucket * 2 * fieldSize

/**
 * The Lua that defines `flushedAt()`, `writtenAt()` and `remember(time)` for `KEYS[1]`. An unknown time is 0. It needs
 * the key `record`, and `mayCreate(key)`. `remember` must follow the write, because a full server takes any write once a
 * script has made one.
 */
export const functions = `
local hash = redis.sha1hex(KEYS[1])
local offset = ${fieldSize} + tonumber(string.sub(hash, -4), 16) % ${buckets} * ${bucketSize}
local fingerprint = string.sub(hash, 1, ${fieldSize})
local function read(at, size)
  local bytes = redis.pcall('GETRANGE', record, at, at + size - 1)
  return type(bytes) == 'string' and bytes or ''
end
local function timeIn(bytes, at)
  return #bytes >= at + ${fieldSize - 1} and struct.unpack('>I${fieldSize}', bytes, at) or 0
end
local function flushedAt() return timeIn(read(0, ${fieldSize}), 1) end
local function writtenAt()
  local bucket = read(offset, ${bucketSize})
  local from, to = string.find(bucket, fingerprint, 1, true)
  if not from then return 0, bucket end
  return timeIn(bucket, to + 1), string.sub(bucket, 1, from - 1) .. string.sub(bucket, to + ${fieldSize + 1})
end
local function remember(time)
  local exists, before, others = redis.pcall('PEXPIRE', record, '${keptFor}') == 1, 0, ''
  if exists then before, others = writtenAt() elseif not mayCreate(record) then return end
  local latest = fingerprint .. struct.pack('>I${fieldSize}', math.max(time, before))
  redis.pcall('SETRANGE', record, offset, string.sub(latest .. others, 1, ${bucketSize}))
  if not exists then redis.pcall('PEXPIRE', record, '${keptFor}') end
end`

/** A script on the record, whose argument is the time at which a flush begins. */
export const rememberFlush = `
redis.call('SETRANGE', KEYS[1], 0, struct.pack('>I${fieldSize}', ARGV[1]))
redis.call('PEXPIRE', KEYS[1], '${keptFor}')`
