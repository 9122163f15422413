/**
 * The scripts behind claims, and the form that a claim has on the server.
 *
 * - On a key without an entry, a claim is a list that has its id once for each load that holds it. `MGET`, by which
 *   this package reads, takes a list for a miss; `SET` and `UNLINK` end it, and so does the `LREM` of its last holder.
 * - On an entry, a claim is random white space after the JSON, which readers ignore. Any write replaces it, even one
 *   of the same value. It stays until then, for all later loads.
 *
 * COMPAT(0.5.0, neighbour): That release runs its own scripts on the same keys, so `look` must find the same in both
 * releases.
 */
import { createHash } from "node:crypto"
import type { OnReply, ServerConnection } from "./Connection.js"

/** What the id of a claim begins with. */
export const mark = "ghostdb-claim:"

/**
 * The most holders of a claim. With more, the claim's list starts anew. Otherwise holders that never release it, such
 * as killed processes, could let the list of a key that is asked for all the time grow without end.
 */
const maxHolders = 256

/** A script on one key, which a server knows by its hash once it has run. */
export class Script {
  readonly hash: string

  constructor(private readonly text: string) {
    this.hash = createHash("sha1").update(text).digest("hex")
  }

  run(connection: ServerConnection, key: string, args: ReadonlyArray<string | Buffer>, onReply: OnReply): void {
    connection.send("evalsha", [this.hash, "1", key, ...args], (fault, reply) => {
      if (fault?.detail.startsWith("NOSCRIPT") === true) {
        connection.send("eval", [this.text, "1", key, ...args], onReply)
      } else onReply(fault, reply)
    })
  }
}

/**
 * The Lua that sets `found` to what lies under the key, in a few characters: the id of a claim, or the hash of an
 * entry; nil for anything that this package has not written. {@link withoutOwnReads} relies on exactly these reads.
 */
const look = `
local key = KEYS[1]
local kind = redis.call('TYPE', key).ok
local found, text, left
if kind == 'string' then
  text = redis.call('GET', key)
  left = redis.call('PTTL', key)
  found = redis.sha1hex(text)
elseif kind == 'list' then
  found = redis.call('LINDEX', key, 0)
  if string.sub(found, 1, ${mark.length}) ~= '${mark}' then found = nil end
end
`

/**
 * Estimates the gets and misses of programs, without the reads of claims, from a server's counts of all reads and of
 * the calls of each command. Each `look` is a `TYPE`, which is a miss unless a `LINDEX`, or a `GET` and a `PTTL`,
 * follow it.
 */
export const withoutOwnReads = (hits: number, misses: number, calls: (command: string) => number) => {
  const [looks, lists, lifetimes] = [calls("type"), calls("lindex"), calls("pttl")]
  // Other programs may send `GET` too, and those are real reads.
  const entries = Math.min(calls("get"), lifetimes, looks)
  const gets = Math.max(hits + misses - looks - lists - lifetimes - entries, 0)
  const otherMisses = misses - Math.max(looks - lists - entries, 0)
  // The other calls of `PTTL` go with the gets of near caches, and are taken to miss as often as gets do.
  const share = gets === 0 ? 0 : gets / (gets + lifetimes - entries)
  return { gets, misses: Math.min(Math.max(Math.round(otherMisses * share), 0), gets) }
}

/**
 * Claims a key, and replies with `found`. It takes a new id, a lifetime in milliseconds, and a third argument if the
 * entry records its own expiry. Such an entry is kept for at least that lifetime, because its expiry must not look like
 * a write.
 */
export const claim = new Script(`${look}
if kind == 'string' then
  if not string.find(string.sub(text, -40), '^[ \\t]+$') then
    text = text .. string.gsub(redis.sha1hex(ARGV[1]), '.', function(digit) return digit < '8' and ' ' or '\\t' end)
    redis.call('SET', key, text, 'KEEPTTL')
    found = redis.sha1hex(text)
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
return found`)

const store = `
if ARGV[3] then redis.call('SET', key, ARGV[2], 'EX', ARGV[3]) else redis.call('SET', key, ARGV[2]) end
return 1`

/**
 * Stores a text if the key still has what `claim` found. Takes that finding, the text, and its TTL in seconds, if any.
 */
export const fill = new Script(`${look}
if found ~= ARGV[1] then return 0 end${store}`)

/** Takes what `claim` found, and replies with 1 if the key still has it. */
export const check = new Script(`${look}
return found == ARGV[1] and 1 or 0`)

/** Takes the arguments of {@link fill}, and stores the text if the key has nothing but a claim. */
export const add = new Script(`${look}
if kind ~= 'none' and (kind ~= 'list' or not found) then return 0 end${store}`)

/**
 * Takes the arguments of {@link fill}, and stores the text even on a server that is full. Redis refuses no later write
 * of a script that has begun with a removal.
 */
export const replace = new Script(`
local key = KEYS[1]
redis.call('UNLINK', key)${store}`)
