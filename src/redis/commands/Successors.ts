/**
 * Expires a tag in one round trip, by replacing its **version** with a successor. A version is the small entry
 * `{ at, id, until }` against which the tag's entries are checked: `at` is when the tag expired, and `until` is how
 * long entries need the version. A successor must be later than the old version and live as long, so a script reads the
 * old one on the server. `cache/tags/TagVersions.ts` has the same rules for a client that reads first.
 */
import type { Entry, WriteOptions } from "../../core/backend/Backend.ts"
import type { Written } from "../../core/model/Answer.ts"
import { Ttl } from "../../core/model/Ttl.ts"
import { isTransient } from "../connection/Faults.ts"
import { Script } from "../connection/LeaseScripts.ts"
import { checksumOf } from "../servers/LastWrites.ts"
import type { RedisRequest } from "./RedisCall.ts"

/**
 * Takes a version's JSON, its TTL in seconds, and the latest `until` that it may inherit, and replies with the text
 * that it has stored. An empty key may hold a Redis list while a load is running, so it reads by `MGET`, which takes a
 * list for a miss where `GET` would fail. It formats the times itself, since `cjson` rounds them to 14 digits.
 */
const script = new Script(`
local new = cjson.decode(ARGV[1])
local at, ends = new.at, new['until']
local isJson, old = pcall(cjson.decode, redis.call('MGET', KEYS[1])[1] or 'null')
if isJson and type(old) == 'table' and type(old.at) == 'number' and type(old.id) == 'string' and old.id ~= '' then
  local needed = type(old['until']) == 'number' and old['until'] or math.huge
  at = math.max(at, old.at + 1)
  ends = math.max(ends, math.min(needed, tonumber(ARGV[3])))
end
local text = string.format('{"at":%.17g,"id":%s,"until":%.17g}', at, cjson.encode(new.id), ends)
redis.call('SET', KEYS[1], text, 'EX', string.format('%d', ARGV[2] + math.ceil((ends - new['until']) / 1000)))
return text`)

/** The most versions of one write that go by script. Parsing more takes longer than the saved round trip. */
const maxVersions = 32

/** After a refusal, the script is not tried for this many milliseconds, since each refusal costs a round trip. */
const pause = 30_000

/** The requests by which one client replaces versions. `now` is the monotonic clock. */
export class Successors {
  private readonly now: () => number
  private pausedUntil = -Infinity

  constructor(now: () => number) {
    this.now = now
  }

  /** Whether the script is currently the quicker way to replace so many versions. */
  isFasterFor(count: number): boolean {
    return count <= maxVersions && this.now() >= this.pausedUntil
  }

  /**
   * The request for one version. It answers `REFUSED` after any error that a retry would not fix, as from a full server
   * or for a user without scripts, because plain commands may still work there. `valueForRetry` gives each retry a new
   * id: the first may have been stored and replaced since, and storing it again would revive its entries.
   */
  request(entry: Entry, inheritsUntil: number, valueForRetry: WriteOptions["valueForRetry"]): RedisRequest<Written> {
    const text = JSON.stringify(entry.value)
    const args = [text, `${Ttl.toSeconds(entry.ttl)}`, `${inheritsUntil}`]
    let stored = text
    return {
      // After a failover, the client removes each recently written key whose value differs from its write's checksum.
      // So the checksum must be of the text that the script has stored, whose times may differ from those sent.
      get checksum() {
        return checksumOf(stored)
      },
      // The server may refuse this write. A conditional write of a version would count as part of a load, which ends no
      // entry, so `kind` says that this one does end entries.
      isConditional: true,
      kind: "removal",
      // `call.once` runs the script under an idempotency key, so that it is applied neither twice nor late.
      send: (_, __, onReply, call) =>
        call.once(script, args, (fault, reply) => {
          if (typeof reply === "string") stored = reply
          if (fault?.reason !== "BadReply" || isTransient(fault)) return onReply(fault, reply)
          this.pausedUntil = this.now() + pause
          onReply(undefined, null)
        }),
      forRetry:
        valueForRetry &&
        (() => this.request({ ...entry, value: valueForRetry(entry.value) }, inheritsUntil, valueForRetry)),
      read: (reply) => (reply === null ? "REFUSED" : "STORED")
    }
  }
}
