/**
 * The command `handover`, with which clients bring a node up to date that has been away: they fetch from the others what was written
 * for it, and tell it. It has its own documents, alike in all dialects. `protocol/Handover.ts` is the client's side.
 */
import { isRecord, type JsonText, parse, stringOf } from "../../model/Wire.js"
import { Absences } from "./Absences.js"
import type { Fences } from "./Fences.js"
import type { Keyspace } from "./Keyspace.js"
import { document, type NodeReply, ok, problemOf } from "./ServerDialect.js"

/** What a node knows when it starts, in milliseconds since the epoch. */
export interface Past {
  /** Since when it knows of all writes to its keys, up to {@link until}. */
  readonly since: number
  /** When it stopped; absent if it starts without entries. */
  readonly until?: number | undefined
  /** Since when it knows what it has written for others. */
  readonly standsInSince: number
}

/** The answer to a request for an owner that is back, or, without one, to a node that nobody has brought up to date. */
export const returned = (owner = ""): NodeReply => ok(`${JSON.stringify({ Returned: owner })}\n`)

const done = ok("{}\n")

/** Objects take up to fifty times the memory of their JSON: none are made of longer stamps, or of more values. */
const maxStampLength = 1024
const maxParts = 120_000

/** The characters of all stamps that are handed to an owner; beyond that, all its keys count as written. */
const maxMoved = 2 * 1024 * 1024

/** The keys of stamps, which end the entries that were loaded until they were made. `cache/ReservedKeys.ts` makes them. */
const isStamp = /^\u0001(?:tag|prefix|\w+-generation):/

/** When a stamp was made; undefined if the entry is none. */
export const stampedAt = (key: string, json: JsonText | undefined): number | undefined =>
  key.charCodeAt(0) === 1 && isStamp.test(key) ? atOf(json) : undefined

/** {@link stampedAt} for an entry that is known to be a stamp. */
export const atOf = (json: JsonText | undefined): number | undefined => {
  if (json === undefined || json.length > maxStampLength) return undefined
  let stamp: unknown = parse(stringOf(json))
  // In v1, a value is a document inside a string.
  if (typeof stamp === "string") stamp = parse(stamp)
  return isRecord(stamp) && typeof stamp.at === "number" ? stamp.at : undefined
}

export class Handover {
  absences = new Absences()

  /** `isSettled`: whether it knows all that was written for it while it was away. */
  constructor(
    private readonly entries: Keyspace,
    private readonly fences: Fences,
    private past: Past,
    public isSettled: boolean
  ) {}

  pastAt(now: number): Past {
    const standsInSince = this.absences.isIdle ? this.past.standsInSince : now
    return { since: this.fences.since, until: now, standsInSince }
  }

  stopped(now: number): void {
    this.past = { ...this.past, until: now }
  }

  /** Whether it still was what it was: `keep`. */
  started(keep: boolean, now: number): void {
    this.isSettled = false
    if (keep) return
    this.absences = new Absences()
    this.past = { since: now, standsInSince: now }
  }

  handle(body: JsonText, now: number): NodeReply {
    if (problemOf(body) !== undefined) return done
    const request: unknown = document.parts > maxParts ? { Written: null } : parse(stringOf(body))
    if (!isRecord(request)) return done
    if (typeof request.Returned === "string") return this.collect(request.Returned, now)
    if (typeof request.Told === "string") this.absences.told(request.Told, Number(request.Id))
    else this.settle(request, now)
    return done
  }

  private collect(owner: string, now: number): NodeReply {
    const takeover = this.absences.returned(owner, now)
    if (takeover === undefined) return ok('{"Busy":true}\n')
    const { id, isIncomplete, returns, written } = takeover
    const moved = this.stampsOf(written, now)
    const { standsInSince: Since } = this.past
    const Written = isIncomplete || moved === undefined ? null : [...written.keys()]
    return ok(`${JSON.stringify({ Returns: returns, Id: id, Since, Written, Moved: moved ?? [] })}\n`)
  }

  /** The stamps among these keys; undefined if they are too many. */
  private stampsOf(written: ReadonlyMap<string, string>, now: number) {
    const stamps: Array<readonly [key: string, json: string]> = []
    let characters = 0
    for (const [key, place] of written) {
      const value = isStamp.test(key) ? this.entries.use(place, now)?.value : undefined
      if (value === undefined || atOf(value) === undefined) continue
      characters += value.length
      if (characters > maxMoved) return undefined
      stamps.push([key, stringOf(value)])
    }
    return stamps
  }

  /** Takes what was written elsewhere, in one or more requests. The last one says since when the others know. */
  private settle({ Away, Moved, Since, Written }: { readonly [name: string]: unknown }, now: number): void {
    const { entries, fences } = this
    if (Written === null) this.forgetAll(now)
    for (const key of strings(Written)) {
      fences.written(key)
      if (stampedAt(key, entries.use(key, now)?.value) === undefined) entries.apply({ _tag: "Delete", key }, now)
    }
    for (const moved of Array.isArray(Moved) ? Moved : []) {
      const [key = "", value = ""] = strings(moved)
      const other = stampedAt(key, value)
      if (other === undefined || (atOf(entries.use(key, now)?.value) ?? Number.NEGATIVE_INFINITY) >= other) continue
      entries.apply({ _tag: "Put", key, entry: { value, expiresAt: Number.POSITIVE_INFINITY } }, now)
    }
    if (typeof Since !== "number") return
    const until = this.past.until ?? (typeof Away === "number" ? Away : Number.POSITIVE_INFINITY)
    // Whoever served its keys then may have forgotten what was written.
    if (Since > until) this.forgetAll(now)
    this.absences.wasAway()
    this.isSettled = true
  }

  private forgetAll(now: number): void {
    this.fences.flushed()
    this.fences.lostStamp(now)
    this.entries.apply({ _tag: "Flush" }, now)
  }
}

const strings = (list: unknown): ReadonlyArray<string> =>
  Array.isArray(list) ? list.filter((item) => typeof item === "string") : []
