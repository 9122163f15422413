/**
 * Counts rate limits on Redis, by a script. A request has several **takes**, each one call of a limiter, and the reply
 * is the **count** from before them, from which the client works out each call's answer. Times are milliseconds.
 *
 * - A take is `{ algorithm, tokens, interval, limit, allowOverflow }`. `interval` is the time for one token.
 * - A count is `{ tokens, at, until }`: the tokens that a window has given, or a bucket has left, at the time `at`. The
 *   window ends, or the bucket is full again, at `until`.
 * - The stored entry is `{ id, first, number, count, receipts }`. Clients without scripts count by themselves in the
 *   same entry, and need `id` and `first` to go on from it. `number` is odd if they have written it, or else even.
 * - A **receipt**, `[sender, serial, kept until, reply]`, is the reply to a sender's last request, kept for retries.
 */
import * as Effect from "effect/Effect"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { logWarnings } from "../../core/model/misuse.ts"
import {
  type Counter,
  type CountReply,
  elsewhere,
  fewReceipts,
  maxLead,
  maxReceipts,
  onServer
} from "../../core/model/RateLimitProtocol.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import { Script } from "../connection/LeaseScripts.ts"
import { type CallEnvironment, now, type RedisRequest } from "./RedisCall.ts"
import { runOnKey } from "./RunOnKeys.ts"

/**
 * Gives the count after a take, as `core/model/RateCount.ts` does. A refused take leaves the count as it is.
 *
 * - `window`: the first token opens a window of `limit * interval`.
 * - `growingWindow`: each token makes the window one `interval` longer, as it does in any window without a `limit`.
 * - `bucket`: a token is refilled after each `interval`. With `allowOverflow`, it also gives tokens that it lacks.
 * - `restingBucket`: the same, but the interval starts anew when a token is taken from the full bucket.
 */
const arithmetic = `
local function fromWindow(take, count, now)
  local open = count and now < count['until'] and count or { tokens = 0, ['until'] = now }
  local taken, ends = open.tokens + take.tokens, open['until']
  if taken > (take.limit or math.huge) or take.tokens == 0 then return count end
  if take.algorithm == 'growingWindow' or not take.limit then
    ends = ends + take.tokens * take.interval
  elseif ends == now and take.tokens > 0 then
    ends = ends + take.limit * take.interval
  end
  return { tokens = taken, at = now, ['until'] = ends }
end

local function fromBucket(take, count, now)
  if take.interval == 0 or not take.limit then return count end
  local last = count or { tokens = take.limit, at = now }
  local refills = math.max(0, math.floor((now - last.at) / take.interval))
  local held = math.min(take.limit, last.tokens + refills)
  local at = last.at + refills * take.interval
  if take.algorithm == 'restingBucket' and held == take.limit then at = math.max(now, last.at) end
  local left = held - take.tokens
  if left < 0 and not take.allowOverflow then return count end
  return { tokens = left, at = at, ['until'] = at + math.ceil(take.limit - left) * take.interval }
end
`

/** Formats a count by hand, since `cjson` keeps only 14 digits, and parses a stored entry. */
const formats = `
local function json(count)
  return string.format('{"tokens":%.17g,"at":%.17g,"until":%.17g}', count.tokens, count.at, count['until'])
end

local function versionOf(text)
  local ok, version = pcall(cjson.decode, text)
  local count = ok and type(version) == 'table' and type(version.number) == 'number' and version.count
  if type(count) ~= 'table' or type(count.tokens) ~= 'number' then return nil end
  return type(count.at) == 'number' and type(count['until']) == 'number' and version or nil
end
`

/**
 * Reads the entry. The reply is nil if the user lacks an ACL permission. It is `isForeign` if clients have written the
 * entry, and the request is then sent again with their latest count as `inherited`.
 */
const readEntry = `
local time, text = redis.pcall('TIME'), redis.pcall('GET', KEYS[1])
if time.err or type(text) == 'table' and not string.find(text.err, 'WRONGTYPE') then return nil end
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local request = cjson.decode(ARGV[1])
local stored = type(text) == 'string' and versionOf(text) or nil
local isOwn = stored and stored.number % 2 == 0
if stored and not isOwn and not request.inherited then return string.format('{"now":%.17g,"isForeign":true}', now) end
`

/**
 * Answers a retry from its receipt, and collects the other senders' `receipts`. Beyond a few, each gets a key of its
 * own, and the `pointer` says until when there may be such keys. A hash tag puts `receiptKey` in the count's slot. It
 * is not among `KEYS`, because a Cluster refuses a command with two keys while their slot moves.
 */
const answerRetry = `
local receipts, pointer = {}, nil
for _, receipt in ipairs(isOwn and stored.receipts or {}) do
  if receipt[1] == request.sender then
    if receipt[2] >= request.serial then return receipt[4] end
  elseif receipt[3] > now then
    if receipt[1] == '${elsewhere}' then pointer = receipt else receipts[#receipts + 1] = receipt end
  end
end
local receiptKey
if pointer or #receipts >= ${fewReceipts} then
  local tag = string.find(KEYS[1], '^[^{]*{[^}]+}') and '' or '{' .. KEYS[1] .. '}'
  receiptKey = KEYS[1] .. ':' .. request.sender .. ':receipt' .. tag
end
if pointer then
  local ok, receipt = pcall(cjson.decode, redis.pcall('GET', receiptKey))
  if ok and type(receipt) == 'table' and (tonumber(receipt[2]) or -math.huge) >= request.serial then return receipt[4] end
end
`

/** Applies the takes. A count that is over `maxLead` ahead is from a wrong clock, and is first moved to the present. */
const applyTakes = `
local last = stored
if not isOwn and request.inherited and request.inherited.number >= (stored and stored.number or 0) then
  last = request.inherited
end
local count = last and last.count
if count and count.at > now + ${maxLead} then
  count = { tokens = count.tokens, at = now, ['until'] = count['until'] + (now - count.at) }
end
local reply = string.format('{"now":%.17g%s}', now, count and ',"count":' .. json(count) or '')
for _, take in ipairs(request.takes) do
  local isWindow = take.algorithm == 'window' or take.algorithm == 'growingWindow'
  count = (isWindow and fromWindow or fromBucket)(take, count, now)
end
if not count or isOwn and count == stored.count then return reply end
`

/** The entry outlives its count by this many seconds, since clocks differ. */
const slackSeconds = ttlForServer(0)

/** Stores the count with the next even number. If the server refuses `receiptKey`, the receipt stays in the entry. */
const storeEntry = `
local receipt = { request.sender, request.serial, now + request.retriedFor, reply }
local millis = string.format('%.17g', math.max(1, request.retriedFor))
if receiptKey and redis.pcall('SET', receiptKey, cjson.encode(receipt), 'PX', millis).ok then
  pointer = { '${elsewhere}', 0, math.max(pointer and pointer[3] or 0, receipt[3]), '' }
else
  if #receipts >= ${maxReceipts} then table.remove(receipts, 1) end
  receipts[#receipts + 1] = receipt
end
receipts[#receipts + 1] = pointer
local number = 2 * math.floor((last and last.number or 0) / 2) + 2
local head = string.format('{"id":"%s-%.17g","first":"${onServer}","number":%.17g', request.sender, request.serial, number)
local seconds = math.min(math.ceil(math.max(0, count['until'] - now) / 1000) + ${slackSeconds}, 1e12)
local version = head .. ',"count":' .. json(count) .. ',"receipts":' .. cjson.encode(receipts) .. '}'
redis.call('SET', KEYS[1], version, 'EX', string.format('%.17g', seconds))
return reply`

/** The function `count` of `server/node/RateLimitCommand.ts` in Lua. */
export const script = arithmetic + formats + readEntry + answerRetry + applyTakes + storeEntry

const counting = new Script(script)

/** A server that has refused the script is asked again after this many ms, since its ACL may have changed. */
const askAgainAfter = 60_000

/** Whether the server runs no scripts for this user. A missing ACL permission for one key fails only that call. */
const isForbidden = ({ detail }: Fault): boolean =>
  /lacks the ACL permission|(unknown|unsupported) command/i.test(detail)

const forbidden =
  "GhostDB: Redis does not count rate limits for this user, who needs +eval +evalsha +time +get +set: each call takes four round trips"

const read = (reply: unknown): CountReply | undefined => (typeof reply === "string" ? JSON.parse(reply) : undefined)

export const counter = (env: CallEnvironment): Counter => {
  const recorder = Telemetry.recorder("count", env.registry)
  let refusedAt: number | undefined

  const refused = Effect.suspend(() => {
    const isFirst = refusedAt === undefined
    refusedAt = now(env)
    return Effect.as(logWarnings(isFirst ? [forbidden] : []), undefined)
  })

  return (key, request) =>
    Effect.suspend(() => {
      if (refusedAt !== undefined && now(env) < refusedAt + askAgainAfter) return Effect.succeed(undefined)
      const command: RedisRequest<CountReply | undefined> = {
        // The write is not checked after a failover: other processes change the entry all the time, so there is nothing
        // to compare it with.
        checksum: undefined,
        send: (connection, key, onReply) =>
          counting.run(connection, key, [JSON.stringify(request)], (fault, reply) =>
            onReply(fault !== undefined && isForbidden(fault) ? undefined : fault, reply)
          ),
        read
      }
      return Effect.flatMap(runOnKey(env, recorder, key, command), (reply) =>
        reply === undefined ? refused : Effect.succeed(reply)
      )
    })
}
