/**
 * The command `handover`, with which clients bring a node up to date that has been away: they fetch from the others
 * what was written for it, and tell it. It has its own documents, alike in all dialects. `protocol/Handover.ts` is the
 * client's side.
 *
 * They speak of durations in milliseconds, so that no two clocks are compared.
 */
import type { Dialect } from "../../model/Dialect.js"
import { isRecord, parse, stringOf } from "../../model/JsonCodec.js"
import type { JsonText } from "../../model/Wire.js"
import { Absences, keptForOthers } from "./Absences.js"
import type { OnDrop, Reason } from "./Drops.js"
import type { Fences } from "./Fences.js"
import type { Keyspace, Write } from "./Keyspace.js"
import type { RecentWrites } from "./RecentWrites.js"
import { document, type NodeReply, ok, problemOf } from "./ServerDialect.js"

/** What a node knows when it starts, in milliseconds since the epoch. */
export interface Past {
  /** Since when it knows of all writes to its keys, up to {@link until}. */
  readonly since: number
  /** See `Fences`; absent if it may have lost a stamp. */
  readonly era?: string | undefined
  /** When it stopped. Without this time, no lost stand-in empties the node: see `NodeSnapshot`. */
  readonly until?: number | undefined
  /** Since when it knows what it has written for others. */
  readonly standsInSince: number
}

const replyWith = (document: object): NodeReply => ok(`${JSON.stringify(document)}\n`)

/** Makes a client look after an owner before it asks again; without one, after this node. */
export const returned = (owner = ""): NodeReply => replyWith({ Returned: owner })

/** Objects take up to fifty times the memory of their JSON: none are made of longer stamps, or of more values. */
const maxStampLength = 1024
const maxParts = 120_000

/** The document of a request. One with too many values counts as a write of everything. */
export const requestOf = (body: JsonText): Readonly<Record<string, unknown>> => {
  if (problemOf(body) !== undefined) return {}
  const request: unknown = document.parts > maxParts ? { Written: null } : parse(stringOf(body))
  return isRecord(request) ? request : {}
}

/**
 * The keys of stamps, which end the entries that were loaded until they were made. `backend/ReservedKeys.ts` makes them.
 */
const stampKey = /^\u0001(?:tag|prefix|\w+-generation):/

export const isStamp = (key: string): boolean => key.charCodeAt(0) === 1 && stampKey.test(key)

/** When a stamp was made; undefined if the entry is none. */
export const stampedAt = (key: string, json: JsonText | undefined): number | undefined =>
  isStamp(key) ? atOf(json) : undefined

/** {@link stampedAt} for an entry that is known to be a stamp. */
const atOf = (json: JsonText | undefined): number | undefined => {
  if (json === undefined || json.length > maxStampLength) return undefined
  let stamp: unknown = parse(stringOf(json))
  // In v1, a value is a document inside a string.
  if (typeof stamp === "string") stamp = parse(stamp)
  return isRecord(stamp) && typeof stamp.at === "number" ? stamp.at : undefined
}

export class Handover {
  absences = new Absences()
  /** When a client had last asked all other nodes. */
  private settledAt = -Infinity

  /** `isSettled`: whether it knows all that was written for it while it was away. */
  constructor(
    private readonly entries: Keyspace,
    private readonly fences: Fences,
    private readonly writes: RecentWrites,
    private readonly dialect: Dialect,
    private readonly onDrop: OnDrop,
    private past: Past,
    public isSettled: boolean
  ) {}

  pastAt(now: number): Past {
    const standsInSince = this.absences.isIdle ? this.past.standsInSince : now
    return { since: this.fences.since, era: this.fences.era, until: this.past.until ?? now, standsInSince }
  }

  stopped(now: number): void {
    this.past = { ...this.past, until: this.past.until ?? now }
  }

  /** Whether it still was what it was: `keep`. */
  started(keep: boolean, now: number): void {
    this.isSettled = false
    if (keep) return
    this.absences = new Absences()
    this.past = { since: now, standsInSince: now }
  }

  handle(body: JsonText, now: number): NodeReply {
    const { Away, Id, IsBack, Known, Owner, Told, Written } = requestOf(body)
    const leftAt = typeof Away === "number" ? now - Away : undefined
    if (typeof Owner === "string") return this.lend(Owner, IsBack === true, now)
    if (typeof Told === "string") {
      this.absences.told(Told, Number(Id))
      this.writes.release()
    } else if (Written === null) this.forgetAll("all_written_while_away", now)
    else if (Array.isArray(Written)) {
      let dropped = 0
      for (const key of Written) if (this.forget(String(key), now)) dropped++
      this.onDrop("written_while_away", dropped)
    } else if (typeof Known === "number") this.settle(now - Known, leftAt, now)
    return replyWith({ IsBehind: this.isBehind(leftAt) })
  }

  /** Whether nobody has asked the others since it started, or since a client has lost it. */
  private isBehind(leftAt: number | undefined): boolean {
    return !this.isSettled || (leftAt !== undefined && this.settledAt <= leftAt)
  }

  private lend(owner: string, isBack: boolean, now: number): NodeReply {
    const takeover = this.absences.lend(owner, now)
    if (takeover === undefined) return replyWith({ Busy: true })
    if (isBack) {
      this.fences.written(keptForOthers)
      this.writes.allWritten()
    }
    return replyWith({
      Term: isBack ? this.absences.returned(owner, now) : undefined,
      Id: takeover.id,
      Known: now - this.past.standsInSince,
      Written: takeover.written && [...takeover.written]
    })
  }

  /** It was told all that the others have written since a time. */
  private settle(knownSince: number, leftAt: number | undefined, now: number): void {
    if (!this.isBehind(leftAt)) return
    // Whoever served its keys then may have forgotten what was written.
    if (knownSince > ((this.isSettled ? leftAt : this.past.until) ?? now)) this.forgetAll("stand_in_lost", now)
    this.forget(keptForOthers, now)
    this.past = { ...this.past, until: undefined }
    this.isSettled = true
    this.settledAt = now
  }

  /** A stamp in place of two, of which nobody can tell the later one: it ends what both did. */
  nextStamp(key: string, now: number): Write {
    const at = Math.max(now, (atOf(this.entries.use(key, now)?.value) ?? 0) + 1)
    const stamp = JSON.stringify({ at, id: crypto.randomUUID() })
    const value = this.dialect === "v1" ? JSON.stringify(stamp) : stamp
    return { _tag: "Put", key, entry: { value, expiresAt: Infinity } }
  }

  /** A key was written elsewhere. Returns whether an entry was dropped. */
  private forget(key: string, now: number): boolean {
    this.fences.written(key, isStamp(key))
    if (key === keptForOthers) {
      this.absences.wasAway(now)
      this.writes.allWritten()
      return false
    }
    const write: Write = isStamp(key) ? this.nextStamp(key, now) : { _tag: "Delete", key }
    const isDone = this.entries.apply(write, now)
    this.writes.written(key, now)
    return isDone && write._tag === "Delete"
  }

  private forgetAll(reason: Reason, now: number): void {
    this.onDrop(reason, this.entries.size(now))
    this.fences.flushed()
    this.writes.allWritten()
    this.fences.lostStamps(now)
    this.entries.apply({ _tag: "Flush" }, now)
  }
}
