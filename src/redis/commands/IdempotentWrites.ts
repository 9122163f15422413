/**
 * Sends each attempt of a write inside the script of `Receipts.ts`, so that the server applies it only once. The write
 * is numbered within a **lane**, a slot of this client with one write in flight, and the server keeps each lane's last
 * outcome as a **receipt**. Where the server runs no scripts, the write goes by plain commands.
 *
 * Either way, the write also removes the **key's version**: a small entry beside the key, whose removal ends the cached
 * values that were computed from it.
 */
import type { IdempotentWrite, WriteSequence } from "../../core/backend/IdempotentWrite.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as IdempotencyKey from "../../core/model/IdempotencyKey.ts"
import { type Connection, type OnReply, uploadTime } from "../connection/Connection.ts"
import { isTransient, lacksCommand } from "../connection/Faults.ts"
import type { Script } from "../connection/LeaseScripts.ts"
import { receiptsInfix } from "../connection/ReceiptKeys.ts"
import type { Leases } from "../consistency/KeyLeases.ts"
import type { Route, Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"
import { idempotent, versionNotRemoved } from "./Receipts.ts"
import * as WriteTimes from "./WriteTimes.ts"

/** The receipts of so many lanes share a Redis key, which each of their writes reads and replaces. */
const lanesPerKey = 16

/** Each write in flight allows those behind it this many more milliseconds, since a large batch takes its time. */
const timePerWrite = 0.1

/** After a server has refused scripts, writes go without them for this many milliseconds. */
const pause = 30_000

/** The fault of a write that the server has refused as late. The write is sent again at once. */
export const arrivedLate: Fault = { reason: "AttemptTimeout", detail: "the write has arrived late" }

const tooLate: Fault = { reason: "Deadline", detail: "the write has come too late for its sender" }

interface Environment {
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

export class IdempotentWrites {
  readonly #env: Environment
  readonly #scripts = new Map<Script, { readonly once: Script; readonly sentOn: WeakSet<Connection> }>()
  readonly #keyPrefixes = new WeakMap<Server, { readonly layout: string; readonly stem: string }>()
  #pausedUntil = -Infinity

  constructor(env: Environment) {
    this.#env = env
  }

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
    // The scripts for leases may have been the first that the server has refused.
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
