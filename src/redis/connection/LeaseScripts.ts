/**
 * The Lua scripts for leases. A lease is a marker that a load puts on its key before it reads its source, and the
 * loaded value is stored only if the marker is still there. On the server, a lease has one of two forms:
 *
 * - On a key without an entry, a lease is a list that has its id once for each load that holds it. `MGET`, by which
 *   this package reads, takes a list for a miss; `SET` and `UNLINK` end it, and so does the `LREM` of its last holder.
 * - On an entry, a lease is random white space after the JSON, which readers ignore. Any write replaces it, even one
 *   of the same value. It stays until then, for all later loads.
 *
 * During a deploy, two releases run their scripts on the same keys, so {@link content} must be the same in both.
 */
import { createHash } from "node:crypto"
import type { OnReply, ServerConnection } from "./Connection.ts"

/** What the id of a lease begins with. It is part of the stored format. */
export const leasePrefix = "ghostdb-claim:"

/**
 * The most loads that can hold one lease. With more, the lease's list starts anew. Otherwise holders that never release
 * it, such as killed processes, could let the list of a hot key grow without end.
 */
const maxHolders = 256

/** A Lua script on one key. It is sent by its hash, and in full only if the server does not know the hash. */
export class Script {
  readonly text: string
  readonly hash: string

  constructor(text: string) {
    this.text = text
    this.hash = createHash("sha1").update(text).digest("hex")
  }

  run(connection: ServerConnection, key: string, args: ReadonlyArray<string | Buffer>, onReply: OnReply): void {
    connection.send("evalsha", [this.hash, "1", key, ...args], (fault, reply) => {
      if (fault?.detail.startsWith("NOSCRIPT") === true) this.runInFull(connection, key, args, onReply)
      else onReply(fault, reply)
    })
  }

  runInFull(connection: ServerConnection, key: string, args: ReadonlyArray<string | Buffer>, onReply: OnReply): void {
    connection.send("eval", [this.text, "1", key, ...args], onReply)
  }
}

/**
 * The Lua that reads what lies under the key. `commands/ReadCounts.ts` relies on exactly these reads. It sets:
 *
 * - `key` and `kind`: the key, and its type in Redis.
 * - `text` and `left`: an entry's text, and the milliseconds that it has left. They are nil without an entry.
 * - `found`: the id of the lease on a key without an entry, or else nil.
 */
const inspectKey = `
local key = KEYS[1]
local kind = redis.call('TYPE', key).ok
local found, text, left
if kind == 'string' then
  text = redis.call('GET', key)
  left = redis.call('PTTL', key)
elseif kind == 'list' then
  found = redis.call('LINDEX', key, 0)
  if string.sub(found, 1, ${leasePrefix.length}) ~= '${leasePrefix}' then found = nil end
end
`

/**
 * The Lua for what {@link inspectKey} has found, in a few characters: the id of a lease, or the hash of an entry; nil
 * for anything that this package has not written. Hashing takes most of a script's time for a large entry.
 */
const content = "(text and redis.sha1hex(text) or found)"

/** The length of a lease on an entry: a space or a tab for each digit of a SHA-1. */
const leaseLength = 40

/**
 * Leases a key before a load, and replies with what the key then holds ({@link content}): the lease's id, or
 * the hash of the entry. The arguments are a new id, a lifetime in milliseconds, and a third argument if the entry
 * records its own expiry. Such an entry is kept for at least that lifetime, because its expiry must not look like a
 * write. The first branch leases an entry, and the second an empty key.
 */
export const lease = new Script(`${inspectKey}
if kind == 'string' then
  if not string.find(string.sub(text, -${leaseLength}), '^[ \\t]+$') then
    text = text .. string.gsub(redis.sha1hex(ARGV[1]), '.', function(digit) return digit < '8' and ' ' or '\\t' end)
    redis.call('SET', key, text, 'KEEPTTL')
  end
  if ARGV[3] and left >= 0 and left < tonumber(ARGV[2]) then redis.call('PEXPIRE', key, ARGV[2]) end
elseif found or kind == 'none' then
  found = found or ARGV[1]
  if redis.call('RPUSH', key, found) > ${maxHolders} then
    redis.call('UNLINK', key)
    redis.call('RPUSH', key, found)
  end
  local expiry = redis.pcall('PEXPIRE', key, ARGV[2])
  if type(expiry) == 'table' then
    redis.call('UNLINK', key)
    return expiry
  end
end
return ${content}`)

/**
 * What the id of a watch begins with. A key that is deleted inside an SQL transaction may be deleted again after the
 * commit, since a reader may have cached the old row in between. That second removal must end a loaded value, but spare
 * one that the program has put. An entry with `expiry: "exact"` records which it is, but **plain JSON**, the bare
 * value, does not. So a **watch** is kept between the two removals, during which loads mark the values that they store.
 */
export const watchPrefix = `${leasePrefix}watch:`

/**
 * The Lua that names the list of a key's watches. While there is one, a load of plain JSON stores its value with the
 * white space `loaded`, which any write replaces. The list lies beside the key, where other programs do not meet it. It
 * has the key's slot, unless the key has braces that are no hash tag.
 */
const nameWatches = `
local watches = KEYS[1] .. '\\1watch' .. (string.find(KEYS[1], '[{}]') and '' or '{' .. KEYS[1] .. '}')
local loaded = '\\t\\r\\t\\r \\r'
`

/** How long a lease lives, in milliseconds. A value that takes longer to load is not stored. */
export const lifetime = 3_600_000

/** Takes the first two arguments of {@link lease}, and begins a watch. A full list drops its oldest watch. */
export const watch = new Script(`${nameWatches}
local count = redis.pcall('RPUSH', watches, ARGV[1])
if type(count) == 'table' then return nil end
redis.call('PEXPIRE', watches, ARGV[2])
if count > ${maxHolders} then redis.call('LREM', watches, 1, redis.call('LINDEX', watches, 0)) end
return ARGV[1]`)

/** Takes the id of a watch, and ends it. */
export const unwatch = new Script(`${nameWatches}
redis.pcall('LREM', watches, 1, ARGV[1])`)

/** The Lua condition that an entry ends with the six characters of `loaded`, and perhaps a lease after them. */
const isMarkedLoaded = `string.find(string.sub(text, -${6 + leaseLength}), loaded .. '[ \\t]*$')`

/** Takes the id of a watch and ends it. Removes the key if it has a lease, or a value loaded under a watch. */
export const removeLoaded = new Script(`${unwatch.text}${inspectKey}
if not (found or text) or text and not ${isMarkedLoaded} then return 0 end
redis.call('UNLINK', key)
return 1`)

/** Takes the reply of `lease`, and removes the key if it has not changed since. */
export const remove = new Script(`${inspectKey}
return ${content} == ARGV[1] and redis.call('UNLINK', key) or 0`)

const store = `
if ARGV[3] then redis.call('SET', key, ARGV[2], 'EX', ARGV[3]) else redis.call('SET', key, ARGV[2]) end
return 1`

/**
 * Stores a loaded value if the key has not changed since `lease`. The arguments are the reply of `lease`, the value's
 * text, and its TTL in seconds, if any.
 */
export const fill = new Script(`${inspectKey}
if ${content} ~= ARGV[1] then return 0 end${store}`)

/** {@link fill} for plain JSON. It looks for watches by `PEXPIRE`, which the server does not count as a read. */
export const fillPlain = new Script(`${nameWatches}
if redis.pcall('PEXPIRE', watches, '${lifetime}') == 1 then ARGV[2] = ARGV[2] .. loaded end${fill.text}`)

/** The first argument of the scripts that take the arguments of {@link fill}, but check no lease. */
export const noLease = ""

/** Takes the arguments of {@link fill}, and stores the text whatever the key holds. */
export const put = new Script(`
local key = KEYS[1]${store}`)

/** Removes the key, and replies with 1 if it held more than a lease. */
export const unlink = new Script(`${inspectKey}
local count = redis.call('UNLINK', key)
return kind == 'list' and found and 0 or count`)

/** Takes the reply of `lease` as its argument, and replies with 1 if the key has not changed since, or else with 0. */
export const check = new Script(`${inspectKey}
return ${content} == ARGV[1] and 1 or 0`)

/**
 * Takes the arguments of {@link fill}, and stores the text if the key is empty or holds only a load's lease. With a TTL
 * of 0 it only removes the lease, which a full server does too.
 */
export const add = new Script(`${inspectKey}
if kind ~= 'none' and (kind ~= 'list' or not found) then return 0 end
if ARGV[3] == '0' then
  redis.call('UNLINK', key)
  return 1
end${store}`)

/**
 * Takes the arguments of {@link fill}, and stores the text even on a server that is full. It removes the key first,
 * because Redis does not refuse a write for lack of memory once a script has made a removal.
 */
export const replace = new Script(`
local key = KEYS[1]
redis.call('UNLINK', key)${store}`)
