/**
 * The Lua script around each write, by which Redis applies it once, and not after a later write of its key.
 *
 * A write carries an idempotency key, such as `c0ffee 3 41 1700000000000 500`. That is its sender, its **lane** (a
 * numbered slot of the sender, with one write in flight at a time), its serial number, when it was sent, and within how
 * many milliseconds it must arrive not to be **late**. The server keeps each lane's last serial number and outcome as a
 * **receipt**, here the line `\n3 41 1`. A retry of 41 then gets that outcome, and 40 is refused.
 *
 * A sender's receipts lie in a few keys on each master. A script may use such a key although it is not among its
 * `KEYS`, and in a Cluster although it has another slot. Where a server refuses that, the write has no receipt.
 *
 * Lua's own work can cost the server more than the commands. So the script defines no function but the write, searches
 * the receipts without a pattern, and passes no numbers to commands, which the server would format as floats. Its steps
 * follow in their order, and share their variables.
 */
import * as IdempotencyKey from "../../core/model/IdempotencyKey.ts"
import { Script } from "../connection/LeaseScripts.ts"
import { receiptsInfix } from "../connection/ReceiptKeys.ts"
import * as WriteTimes from "./WriteTimes.ts"

/**
 * Takes the last three arguments away, which leaves those of the write:
 *
 * - `version` names a small entry beside the key, whose removal ends the cached values that were computed from the key.
 *   It is "" if that entry is to stay.
 * - `receipts` is the key of the receipts.
 * - The last is the idempotency key, followed by the `kind`: "load" for a loaded value, "removal", or else "write".
 *
 * `lane` becomes the start of the receipt's line, and `+ 0` makes a number of a text.
 */
const readArguments = `
local call, find, sub, ARGV = redis.pcall, string.find, string.sub, ARGV
local count = #ARGV
local version, receipts = ARGV[count - 2], ARGV[count - 1]
local lane, serial, sentAt, within, kind = string.match(ARGV[count], '^[^ ]+ ([^ ]+) ([^ ]+) ([^ ]+) ([^ ]+) (.+)')
ARGV[count - 2], ARGV[count - 1], ARGV[count] = nil, nil, nil
lane, sentAt, within = '\\n' .. lane .. ' ', sentAt + 0, within + 0`

/** Sets `record` to the key in which this master notes when keys were last written. It lies beside the receipts. */
const nameRecord = `
local stem, hashTag = string.match(receipts, '^(.*${receiptsInfix})({?)')
local isCluster = hashTag ~= ''
local record = (isCluster and string.match(receipts, '^.*}') or stem) .. '${WriteTimes.recordName}'`

/**
 * Reads the receipts into `kept`, and sets `isKept` if that key can be used. The lane's line runs from `from` to `to`,
 * and has the `last` serial number and its `outcome`. A retry ends here.
 */
const answerRetry = `
local kept = call('GET', receipts) or ${WriteTimes.mayCreate("receipts")} and ''
local isKept = type(kept) == 'string'
local from = isKept and find(kept, lane, 1, true)
local _, to, last, outcome
if from then _, to, last, outcome = find(kept, '^(%d+) ([^\\n]*)', from + #lane) end
if last == serial then return tonumber(outcome) or outcome end`

/** Sets `now` and `isLate`, and refuses a write whose lane has gone on. A user without `TIME` has no late writes. */
const refuseOutdated = `
local time = call('TIME')
local now = time.err and sentAt or time[1] * 1000 + math.floor(time[2] / 1000)
if last and last + 0 > serial + 0 then return { now } end
local isLate = now > sentAt + within`

/**
 * Refuses a late write if its key was written, or the server flushed, after it was sent. A flush refuses no removal,
 * because it may not get as far as the key.
 *
 * The two inserted pieces read the `record`. The first sets `writtenAt`, and the key's place in the record (`bucket`,
 * `offset` and `fingerprint`) for {@link recordWriteTime}. The second sets `flushedAt`.
 */
const refuseOvertaken = `
local writtenAt, bucket, offset, fingerprint
if isLate or kind ~= 'load' then ${WriteTimes.lookUp}
end
if isLate then
  if writtenAt > sentAt then return { now } end
  if kind ~= 'removal' then ${WriteTimes.lookUpFlush}
    if flushedAt > sentAt then return { now } end
  end
end`

/** Runs the write's own script. Its `outcome` is 0 if it has changed nothing. */
const apply = (write: Script) => `
outcome = (function() ${write.text}
end)()`

/** This is added to an outcome, which is 0 or 1, if the script cannot reach the key's version, as in a moving slot. */
export const versionNotRemoved = 2

/** A removal counts as a write even if the key was empty. `call` gives a table for an error. */
const removeVersion = `
local isWritten = kind == 'removal' or outcome ~= 0
if isWritten and version ~= '' and type(call('UNLINK', version)) == 'table' then outcome = outcome + ${versionNotRemoved} end`

/** Replaces the lane's line. */
const storeReceipt = `
if isKept then
  if to then kept = sub(kept, 1, from - 1) .. sub(kept, to + 1) end
  local text = outcome == 1 and '1' or outcome == 0 and '0' or outcome
  call('SET', receipts, kept .. lane .. serial .. ' ' .. text, 'PX', '${IdempotencyKey.keptFor}')
end`

/** Notes in the `record` when the write was sent. A loaded value makes no earlier write outdated, and is left out. */
const recordWriteTime = `
if isWritten and kind ~= 'load' then
  writtenAt = math.max(writtenAt, math.min(sentAt, now))${WriteTimes.remember}
end`

/**
 * The script's reply is one of these, where `now` lets the sender correct its estimate of the server's clock:
 *
 * - `outcome`: the write's result, or for a retry that of the first attempt.
 * - `[now]`: the write is refused.
 * - `[now, outcome]`: the write is applied, although it seems late or early.
 */
const reply = `
return (isLate or now < sentAt - within) and { now, outcome } or outcome`

/** Wraps the script of a write. */
export const idempotent = (write: Script): Script => {
  const before = readArguments + nameRecord + answerRetry + refuseOutdated + refuseOvertaken
  return new Script(before + apply(write) + removeVersion + storeReceipt + recordWriteTime + reply)
}
