/**
 * Applies each write once, by a script around it. A write carries an idempotency key: its sender, a serial number, and
 * a **lane**, a numbered slot of the sender that has one write in flight at a time. The server keeps each lane's last
 * outcome as a **receipt**, and answers a retry with it. `core/model/IdempotencyKey.ts` has the protocol.
 *
 * A sender's receipts are lines in a few keys on each master. A script may use such a key although it is not among its
 * `KEYS`, and in a Cluster although it has another slot. Where a server refuses that, the write has no receipt. A write
 * that arrives late is refused if `WriteTimes.ts` has recorded a write of its key that was sent after it.
 *
 * The script also removes the **key's version**: a small entry beside the key, whose removal ends the cached values
 * that were computed from it.
 */
import type { IdempotentWrite, WriteSequence } from "../../core/backend/IdempotentWrite.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as IdempotencyKey from "../../core/model/IdempotencyKey.ts"
import { type Connection, type OnReply, uploadTime } from "../connection/Connection.ts"
import { isTransient, lacksCommand } from "../connection/Faults.ts"
import { Script } from "../connection/LeaseScripts.ts"
import { receiptsInfix } from "../connection/ReceiptKeys.ts"
import type { Leases } from "../consistency/KeyLeases.ts"
import type { Route, Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"
import * as WriteTimes from "./WriteTimes.ts"

/** This is added to an outcome, which is 0 or 1, if the script cannot reach the key's version, as in a moving slot. */
const versionNotRemoved = 2

/**
 * Wraps the script of a write. The result takes three further arguments: the name of the key's version ("" to keep
 * that), the key of the receipts, and the idempotency key followed by the write's kind. Its reply is one of:
 *
 * - `outcome`: the write's result, or for a retry that of the first attempt.
 * - `[time]`: the write is refused. `time` is the server's, since the sender's clock may be wrong.
 * - `[time, outcome]`: the write is applied, although it seems late or early.
 *
 * A flush refuses no late removal, because the flush may not get as far as the key. Lua's own work can cost the server
 * more than the commands, so the script defines no function but the write, searches the receipts without a pattern, and
 * passes no numbers to commands, which the server would format as floats.
 */
export const idempotent = (write: Script): Script =>
  new Script(`
local call, find, sub, ARGV = redis.pcall, string.find, string.sub, ARGV
local count = #ARGV
local version, receipts = ARGV[count - 2], ARGV[count - 1]
local lane, serial, sentAt, within, kind = string.match(ARGV[count], '^[^ ]+ ([^ ]+) ([^ ]+) ([^ ]+) ([^ ]+) (.+)')
ARGV[count - 2], ARGV[count - 1], ARGV[count] = nil, nil, nil
lane, sentAt, within = '\\n' .. lane .. ' ', sentAt + 0, within + 0
local stem, hashTag = string.match(receipts, '^(.*${receiptsInfix})({?)')
local isCluster = hashTag ~= ''
local record = (isCluster and string.match(receipts, '^.*}') or stem) .. '${WriteTimes.recordName}'
local kept = call('GET', receipts) or ${WriteTimes.mayCreate("receipts")} and ''
local isKept = type(kept) == 'string'
local from = isKept and find(kept, lane, 1, true)
local _, to, last, outcome
if from then _, to, last, outcome = find(kept, '^(%d+) ([^\\n]*)', from + #lane) end
if last == serial then return tonumber(outcome) or outcome end
local time = call('TIME')
local now = time.err and sentAt or time[1] * 1000 + math.floor(time[2] / 1000)
if last and last + 0 > serial + 0 then return { now } end
local isLate = now > sentAt + within
local writtenAt, bucket, offset, fingerprint
if isLate or kind ~= 'load' then ${WriteTimes.lookUp}
end
if isLate then
  if writtenAt > sentAt then return { now } end
  if kind ~= 'removal' then ${WriteTimes.lookUpFlush}
    if flushedAt > sentAt then return { now } end
  end
end
outcome = (function() ${write.text}
end)()
local isWritten = kind == 'removal' or outcome ~= 0
if isWritten and version ~= '' and type(call('UNLINK', version)) == 'table' then outcome = outcome + ${versionNotRemoved} end
if isKept then
  if to then kept = sub(kept, 1, from - 1) .. sub(kept, to + 1) end
  local text = outcome == 1 and '1' or outcome == 0 and '0' or outcome
  call('SET', receipts, kept .. lane .. serial .. ' ' .. text, 'PX', '${IdempotencyKey.keptFor}')
end
if isWritten and kind ~= 'load' then
  writtenAt = math.max(writtenAt, math.min(sentAt, now))${WriteTimes.remember}
end
return (isLate or now < sentAt - within) and { now, outcome } or outcome`)

/** The receipts of so many lanes share a Redis key, which each of their writes reads and replaces. */
const lanesPerKey = 16

/** Each write in flight allows those behind it this many more milliseconds, since a large batch takes its time. */
const timePerWrite = 0.1

/** After a server has refused scripts, writes go without them for this many milliseconds. */
const pause = 30_000

/** The fault of a write that the server has refused as late. The write is sent again at once. */
export const arrivedLate: Fault = { reason: "AttemptTimeout", detail: "the write has arrived late" }

const tooLate: Fault = { reason: "Deadline", detail: "the write has come too late for its sender" }

export interface ReceiptsEnvironment {
  readonly servers: Servers
  readonly leases: Leases
  readonly writeSequence: WriteSequence
  readonly prefix: string
  readonly attemptTimeout: number
  readonly now: () => number
}

/** Runs a script on the key of a write, at most once for all its attempts. */
export type Once = (
  script: Script,
  args: ReadonlyArray<string | Buffer>,
  onReply: OnReply,
  /** Sends the write by plain commands, to a server that runs no scripts. */
  withoutScript?: (onReply: OnReply) => void
) => void

/** One attempt of a write. `version` is the name of the key's version, or empty if the write leaves that. */
interface Attempt {
  readonly write: IdempotentWrite
  readonly kind: WriteTimes.WriteKind
  readonly route: Route
  readonly key: string
  readonly version: string
}

export class Receipts {
  readonly #env: ReceiptsEnvironment
  readonly #scripts = new Map<Script, { readonly once: Script; readonly sentOn: WeakSet<Connection> }>()
  readonly #keyPrefixes = new WeakMap<Server, { readonly layout: string; readonly stem: string }>()
  #pausedUntil = -Infinity

  constructor(env: ReceiptsEnvironment) {
    this.#env = env
  }

  /** Sends one attempt of a write. */
  once(attempt: Attempt, ...[script, args, onReply, withoutScript]: Parameters<Once>): void {
    const { leases, now, servers } = this.#env
    const { key, kind, route, version } = attempt
    /** Removes the version by a command of its own, where no script has surely done that. */
    const thenRemoveVersion: OnReply = (fault, reply) => {
      const isWritten = fault === undefined && (kind === "removal" || (reply !== 0 && reply !== null))
      if (!isWritten || version === "") return onReply(fault, reply)
      // A user who may remove nothing can still put values.
      const onRemoved: OnReply = (fault) => onReply(fault && (lacksCommand(fault) ? undefined : fault), reply)
      servers.route(version).send("unlink", [version], onRemoved)
    }
    if (withoutScript !== undefined && (now() < this.#pausedUntil || leases.isPaused(now()))) {
      withoutScript(thenRemoveVersion)
      return
    }
    this.#run(attempt, script, args, (fault, reply) => {
      if (version !== "" && typeof reply === "number" && reply >= versionNotRemoved)
        return thenRemoveVersion(fault, reply - versionNotRemoved)
      // A server that imports the slot cannot see a version that has yet to move.
      if (fault === undefined && route.server !== servers.of(key)) return thenRemoveVersion(fault, reply)
      if (withoutScript === undefined || fault === undefined || !mayRefuseScripts(fault)) return onReply(fault, reply)
      withoutScript((fault, reply) => {
        if (fault === undefined) this.#pausedUntil = now() + pause
        thenRemoveVersion(fault, reply)
      })
    })
  }

  /** Has a master refuse late writes that were sent before now. The flush goes on even if this command fails. */
  beforeFlush(master: Server): void {
    const { clock, clockOffsets } = this.#env.writeSequence
    const time = Math.floor(clock.currentTimeMillisUnsafe() + (clockOffsets.get(master.name) ?? 0))
    const record = `${this.#keyPrefixOn(master)}${WriteTimes.recordName}`
    master.send("eval", [WriteTimes.rememberFlush, "1", record, `${time}`], () => {})
  }

  #run(
    { key, kind, route, version, write }: Attempt,
    script: Script,
    args: ReadonlyArray<string | Buffer>,
    onReply: OnReply
  ): void {
    const { attemptTimeout, writeSequence } = this.#env
    const { connection, name } = route.server
    const idempotencyKey = write.attempt(
      name,
      attemptTimeout + uploadTime(args) + writeSequence.inFlight * timePerWrite
    )
    const receipts = `${this.#keyPrefixOn(route.server)}${idempotencyKey.sender}:${Math.floor(idempotencyKey.lane / lanesPerKey)}`
    const { once, sentOn } = this.#scripts.getOrInsertComputed(script, () => ({
      once: idempotent(script),
      sentOn: new WeakSet()
    }))
    // Each connection first gets the script's text, and not its hash. A write that had to be sent again after a
    // `NOSCRIPT` could be overtaken by a later write.
    const isFirstOnConnection = connection !== undefined && !sentOn.has(connection)
    if (isFirstOnConnection) sentOn.add(connection)
    once[isFirstOnConnection ? "runInFull" : "run"](
      route,
      key,
      [...args, version, receipts, `${IdempotencyKey.encode(idempotencyKey)} ${kind}`],
      (fault, reply) => {
        if (!Array.isArray(reply)) return onReply(fault, reply)
        const [time, outcome] = reply
        // The server's `time` corrects the estimate of its clock. `refused` also says whether to send the write again.
        if (outcome === undefined)
          return onReply(write.refused(route.server.name, time) ? arrivedLate : tooLate, undefined)
        write.arrived(route.server.name, time)
        onReply(undefined, outcome)
      }
    )
  }

  /** What the keys of receipts begin with on a master. In a Cluster, that has a hash tag for one of its slots. */
  #keyPrefixOn(master: Server): string {
    const { prefix, servers } = this.#env
    const known = this.#keyPrefixes.get(master)
    if (known?.layout === servers.layout) return known.stem
    const plain = `${prefix}${receiptsInfix}`
    const stem = servers.isCluster ? (servers.keyOn(master, `${plain}{`, "}") ?? `${plain}{0}`) : plain
    this.#keyPrefixes.set(master, { layout: servers.layout, stem })
    return stem
  }
}

/** Proxies refuse scripts in their own words. */
const mayRefuseScripts = (fault: Fault): boolean =>
  lacksCommand(fault) || (/^ERR\b/.test(fault.detail) && !isTransient(fault))
