/**
 * Keeps a loaded value from replacing a newer one. Before a program reads its source, it claims the key; the value is
 * stored only if what lay under the key then is still there. So a write by any program counts, and costs nothing more.
 *
 * A claim is a list: `MGET`, by which this package reads, takes it for a miss, and `SET` and `UNLINK` end it.
 */
import { createHash, randomUUID } from "node:crypto"
import * as Effect from "effect/Effect"
import { broken, type Fence } from "../model/Fence.js"
import type { Fault, NoMoreServers } from "../model/GhostDBError.js"
import { logWarnings } from "../model/misuse.js"
import { Ttl } from "../model/Ttl.js"
import type { OnReply, ServerConnection } from "./Connection.js"
import { isPassing } from "./Faults.js"

/** How long a claim lives, in milliseconds. A value that takes longer to load is stored without one. */
const lifetime = 120_000

const mark = "ghostdb-claim:"

/** A script on one key, which a server knows by its hash once it has run. */
class Script {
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
 * What lies under the key, in a few characters: a claim, or the hash of an entry; nil for what is none of this
 * package's.
 */
const look = `
local kind = redis.call('TYPE', KEYS[1]).ok
local found = nil
if kind == 'string' then found = redis.sha1hex(redis.call('GET', KEYS[1])) end
if kind == 'list' then
  found = redis.call('LINDEX', KEYS[1], 0)
  if string.sub(found, 1, ${mark.length}) ~= '${mark}' then found = nil end
end
`

const store = `
if ARGV[3] then redis.call('SET', KEYS[1], ARGV[2], 'EX', ARGV[3]) else redis.call('SET', KEYS[1], ARGV[2]) end
return 1`

/** An entry that says itself when it ends is kept until the load is over: its end must not look like a write. */
const claim = new Script(`${look}
if kind == 'none' then
  found = ARGV[1]
  redis.call('RPUSH', KEYS[1], found)
elseif not found or kind == 'string' and not ARGV[3] then
  return found
else
  local left = redis.call('PTTL', KEYS[1])
  if left < 0 or left >= tonumber(ARGV[2]) then return found end
end
redis.call('PEXPIRE', KEYS[1], ARGV[2])
return found`)

const fill = new Script(`${look}
if found ~= ARGV[1] then return 0 end${store}`)

const check = new Script(`${look}
return found == ARGV[1] and 1 or 0`)

const addOverClaim = new Script(`${look}
if kind ~= 'none' and (kind ~= 'list' or not found) then return 0 end${store}`)

const entryArgs = (text: string | Buffer, seconds: number) => (seconds === Ttl.forever ? [text] : [text, `${seconds}`])

/** Whether the server runs no scripts for this user. */
const isForbidden = (fault: Fault): boolean =>
  fault.reason === "BadReply" && /^(NOPERM|ERR)\b/.test(fault.detail) && !isPassing(fault)

/** The claims of one client. */
export class Claims {
  private readonly client = randomUUID()
  /**
   * Fences are good for the servers that gave them: one that takes over may have a claim that was removed elsewhere.
   */
  private run = 0
  private count = 0
  isForbidden = false
  private isTold = false

  /** Another server has taken over. */
  doubt(): void {
    this.run++
  }

  /**
   * Claims a key before its value is loaded; see `Backend.fences` for `isExact`. The reply is a fence, if there
   * can be one.
   */
  claim(connection: ServerConnection, key: string, isExact: boolean, time: number, onReply: OnReply): void {
    const { client, run } = this
    const args = [`${mark}${client}:${this.count++}`, `${lifetime}`, ...(isExact ? ["exact"] : [])]
    claim.run(connection, key, args, (fault, reply) =>
      onReply(
        fault,
        typeof reply === "string" ? { text: `redis ${client} ${run} ${time + lifetime} ${reply}` } : undefined
      )
    )
  }

  /** Stores a loaded value. The reply is null if the key was written since. */
  fill(
    connection: ServerConnection,
    key: string,
    text: string | Buffer,
    seconds: number,
    fence: Fence,
    time: number,
    onReply: OnReply
  ): void {
    const [, client, run, until, found] = fence.text.split(" ")
    // Behind a load balancer, one gateway gets the fences of another.
    const isOwn = client === this.client
    if (found === undefined || (isOwn && Number(run) !== this.run)) setImmediate(onReply, undefined, null)
    else if (isOwn && time >= Number(until)) {
      connection.send("set", seconds === Ttl.forever ? [key, text] : [key, text, "EX", `${seconds}`], onReply)
    } else {
      fill.run(connection, key, [found, ...entryArgs(text, seconds)], (fault, reply) =>
        onReply(fault, reply === 0 ? null : reply)
      )
    }
  }

  /** Asks whether {@link fill} would store a value. The reply is 1 if so. */
  check(connection: ServerConnection, key: string, fence: Fence, onReply: OnReply): void {
    const [, client, run, , found] = fence.text.split(" ")
    if (found === undefined || (client === this.client && Number(run) !== this.run)) setImmediate(onReply, undefined, 0)
    else check.run(connection, key, [found], onReply)
  }

  /** Stores an entry where there is nothing but a claim. The reply is null if there is more. */
  add(connection: ServerConnection, key: string, text: string | Buffer, seconds: number, onReply: OnReply): void {
    addOverClaim.run(connection, key, ["", ...entryArgs(text, seconds)], (fault, reply) => {
      // Without scripts, what lies there counts as an entry.
      if (fault !== undefined && isForbidden(fault)) onReply(undefined, null)
      else onReply(fault, reply === 0 ? null : reply)
    })
  }

  /**
   * The fence of a key that could not be claimed. In an outage it never holds: the value may be old when the server is
   * back.
   */
  afterFailure({ failures }: NoMoreServers): Fence | undefined {
    if (!failures.some(isForbidden)) return broken
    this.isForbidden = true
    return undefined
  }

  /** Told once. */
  readonly warning: Effect.Effect<void> = Effect.suspend(() => {
    if (!this.isForbidden || this.isTold) return Effect.void
    this.isTold = true
    return logWarnings([forbidden])
  })
}

const forbidden =
  "GhostDB: Redis runs no scripts for this user, who needs +eval +evalsha +type +rpush +lindex +pttl +pexpire: an old value may replace one that another process has written while it was loaded"
