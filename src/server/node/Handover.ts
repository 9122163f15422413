/**
 * The command `handover`, with which clients bring a node up to date that has been away: they fetch from the others
 * what was written for it, and tell it. It has its own documents, alike in all dialects. `protocol/Handover.ts` is the
 * client's side.
 *
 * They speak of durations in milliseconds, so that no two clocks are compared.
 */
import type { Dialect } from "../../model/Dialect.js"
import * as Handoff from "../../model/Handoff.js"
import { isRecord, jsonText, parse, stringOf } from "../../model/JsonCodec.js"
import type { JsonText } from "../../model/Wire.js"
import { Absences, type Hints, maxAddressLength } from "./Absences.js"
import type { OnDrop, Reason } from "./Drops.js"
import type { Fences } from "./Fences.js"
import { KeyFilter } from "./KeyFilter.js"
import type { Keyspace, Write } from "./Keyspace.js"
import { isStamp, keptForOthers } from "./OwnKeys.js"
import { Quarantine } from "./Quarantine.js"
import type { RecentWrites } from "./RecentWrites.js"
import { messageOf, replyWith } from "./Requests.js"
import type { NodeReply } from "./ServerDialect.js"
import { fitsFilter } from "./WrittenKeys.js"

/** What a node knows when it starts, in milliseconds since the epoch. */
export interface Past {
  /** The node knows of all writes to its keys from this time up to {@link until}. */
  readonly since: number
  /** The epoch of its missing tag versions, as `Fences` names them. It is absent if a tag version may have been lost. */
  readonly era?: string | undefined
  /** When it stopped, or earlier if it was behind then. Without this time, no lost stand-in empties the node: see `NodeSnapshot`. */
  readonly until?: number | undefined
  /** The node's lists of the keys that it has written for other nodes are complete from this time on. */
  readonly standsInSince: number
  /** The keys on those lists that their owners have not been told yet. */
  readonly hints?: Hints | undefined
}

/** Refuses a request until its client has brought this owner up to date. Without an owner, this node itself is meant. */
export const returned = (owner = ""): NodeReply => replyWith({ Returned: owner })

/** In place of an owner, it asks a client to try the nodes that a quarantine waits for. Earlier releases ignore it. */
export const awaitedNodes = "?"

/** After a pause of so many milliseconds, clients with the default timeouts have found a node dead. */
export const longPause = 1500

/** How many nodes of one report it reads. */
const maxReported = 10_000

/** How many filters it applies at a time. Each takes half a MiB until all entries have been compared with it. */
const maxFilters = 32

/** When a quarantine is given up, so many bytes of verified entries are kept. They are copied for that. */
const maxRescuedBytes = 32 * 1024 * 1024

/** Parsed JSON takes up to fifty times the memory of its text, so longer stamps are not parsed. */
const maxStampLength = 1024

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

/** Times by the address of a node, in milliseconds since the epoch. */
type Times = ReadonlyArray<readonly [node: string, at: number]>

/** What a client has learned from the other nodes, after it has passed on their lists. */
interface Report {
  /** The nodes that have answered, and since when their lists are complete. */
  readonly kept: Times
  /** The nodes that have not, and until when they may have stood in. */
  readonly unreached: Times
}

const timesOf = (peers: ReadonlyArray<Handoff.Peer>, isReached: boolean, now: number): Times =>
  peers
    .filter((peer) => peer.isReached === isReached)
    .slice(0, maxReported)
    .map(({ age, node }) => [node.slice(0, maxAddressLength), now - age])

export class Handover {
  absences = this.newAbsences()
  /** Present while the node waits for the list of another one. */
  quarantine: Quarantine | undefined
  /** When a client had last asked all other nodes. */
  private settledAt = -Infinity
  /** How many filters are being applied. */
  private filters = 0

  /** `isSettled`: whether a client has asked the other nodes since this one started or paused. */
  constructor(
    private readonly entries: Keyspace,
    private readonly fences: Fences,
    private readonly writes: RecentWrites,
    private readonly dialect: Dialect,
    private readonly onDrop: OnDrop,
    private past: Past,
    public isSettled: boolean
  ) {
    this.absences.restore(past.hints ?? [], past.standsInSince)
    this.past = { ...past, hints: undefined }
  }

  private newAbsences(): Absences {
    return new Absences(() => this.endedStandingIn())
  }

  /** Loads that began on entries for others are refused, and near caches drop those entries. */
  private endedStandingIn(): void {
    this.fences.written(keptForOthers)
    this.writes.allWritten()
  }

  /** From when on it may have missed writes; undefined if it has missed none. */
  private get behindSince(): number | undefined {
    const since = Math.min(this.past.until ?? Infinity, this.quarantine?.since ?? Infinity)
    return since === Infinity ? undefined : since
  }

  pastAt(now: number): Past {
    const { absences, fences, past } = this
    const until = this.behindSince ?? now
    return { since: fences.since, era: fences.era, until, standsInSince: past.standsInSince, hints: absences.hints }
  }

  stopped(now: number): void {
    this.past = { ...this.past, until: this.past.until ?? now }
    this.fences.log?.behind(this.behindSince)
  }

  /** The node has started again, and serves after a handover. Without `keep`, it has lost all that it knew. */
  started(keep: boolean, now: number): void {
    this.isSettled = false
    if (keep) return
    this.absences = this.newAbsences()
    this.quarantine = undefined
    this.past = { since: now, standsInSince: now }
  }

  /**
   * Its process has not run for a while, so clients may have turned to other nodes: it serves again after a handover.
   * After a short pause, it takes what the others have written, but does not insist on hearing from all of them.
   */
  paused(since: number, now: number): void {
    if (now - since >= longPause) this.stopped(Math.max(since, this.settledAt))
    this.isSettled = false
  }

  handle(body: JsonText, now: number): NodeReply {
    const message = messageOf(body)
    if ("status" in message) return message
    const leftAt = "away" in message && message.away !== undefined ? now - message.away : undefined
    switch (message._tag) {
      case "Collect":
        return replyWith(Handoff.encodeHints(this.lend(message.owner, message.isBack, now)))
      case "Confirm":
        this.absences.told(message.owner, message.id)
        this.writes.release()
        break
      case "Invalidate":
        this.onDrop("written_while_away", message.keys.filter((key) => this.forget(key, now)).length)
        break
      case "InvalidateMatching":
        this.forgetMatching(KeyFilter.decode(message.filter), now)
        break
      case "InvalidateAll":
        this.forgetMatching(undefined, now)
        break
      case "Settle":
        this.settle(
          { kept: timesOf(message.peers, true, now), unreached: timesOf(message.peers, false, now) },
          leftAt,
          now
        )
        break
      case "Report":
        this.hear(timesOf(message.peers, true, now), timesOf(message.peers, false, now), now)
        break
      default:
        break
    }
    this.fences.log?.behind(this.behindSince)
    return replyWith(Handoff.encodeStatus({ isBehind: this.isBehind(leftAt), awaits: this.awaited }))
  }

  private get awaited(): ReadonlyArray<string> {
    return [...(this.quarantine?.awaited.keys() ?? [])]
  }

  /** Whether nobody has asked the others since it started, or since a client has lost it. */
  private isBehind(leftAt: number | undefined): boolean {
    return !this.isSettled || (leftAt !== undefined && this.settledAt <= leftAt)
  }

  /** Hands a client the keys that were written for an owner. If the owner is back, this node stops serving for it. */
  private lend(owner: string, isBack: boolean, now: number): Handoff.Hints | typeof Handoff.busy {
    const takeover = this.absences.lend(owner, now)
    if (takeover === undefined) return Handoff.busy
    if (isBack) this.endedStandingIn()
    const { filter, listed } = takeover.written
    return {
      term: isBack ? this.absences.returned(owner, now) : undefined,
      id: takeover.id,
      age: now - this.past.standsInSince,
      keys: listed && [...listed],
      filter: filter?.encode(),
      awaits: this.awaited
    }
  }

  /** A client has asked all other nodes. The node serves from now on, without what they may have replaced. */
  private settle({ kept, unreached }: Report, leftAt: number | undefined, now: number): void {
    this.hear(kept, [], now)
    if (!this.isBehind(leftAt)) return
    const since = Math.min(leftAt ?? now, this.past.until ?? now)
    const awaited = unreached.flatMap(([node, until]) => (until > since ? [node] : []))
    // Whoever served its keys then may have forgotten what was written.
    if (kept.some(([, from]) => from > since)) this.forgetAll("stand_in_lost", now)
    else if (awaited.length > 0 && (leftAt ?? this.past.until) !== undefined) this.await(awaited, since, now)
    this.forget(keptForOthers, now)
    this.past = { ...this.past, until: undefined }
    this.isSettled = true
    this.settledAt = now
  }

  /** Hides all entries until these nodes have reported what they have written since a time. */
  private await(nodes: ReadonlyArray<string>, since: number, now: number): void {
    const awaited = new Map(this.quarantine?.awaited)
    for (const node of nodes) awaited.set(node, Math.min(awaited.get(node) ?? since, since))
    if (awaited.size > maxReported) {
      this.forgetAll("stand_in_lost", now)
      return
    }
    this.fences.breakAll()
    this.quarantine = new Quarantine(now, awaited, (key) => {
      if (isStamp(key)) this.fences.dropped(key, -Infinity)
    })
  }

  /** Ends the wait for the nodes that have answered, and for those that were `down` before this node left. */
  private hear(kept: Times, down: Times, now: number): void {
    const { quarantine } = this
    if (quarantine === undefined) return
    const { awaited } = quarantine
    if (kept.some(([node, from]) => from > (awaited.get(node) ?? Infinity))) {
      this.dropHidden(quarantine, now)
      return
    }
    for (const [node, at] of [...kept, ...down]) if (at <= (awaited.get(node) ?? -Infinity)) awaited.delete(node)
    if (awaited.size > 0) return
    this.quarantine = undefined
    // Near caches may hold the missing stamps of the quarantine.
    this.writes.allWritten()
  }

  /** Comes before each write of a key of its own: a hidden entry must not influence the answer, or be served after it. */
  writing(key: string, now: number): void {
    const { quarantine } = this
    if (quarantine === undefined || !quarantine.hides(key)) return
    if (this.entries.apply({ _tag: "Delete", key }, now) && isStamp(key)) this.fences.dropped(key, -Infinity)
    quarantine.verify(key)
    if (quarantine.isOverdue(now)) this.dropHidden(quarantine, now)
  }

  /** Gives a quarantine up: its hidden entries will never be known to be right. */
  private dropHidden({ verified }: Quarantine, now: number): void {
    const rescued: Array<Write> = []
    let bytes = 0
    for (const key of verified) {
      const entry = this.entries.use(key, now)
      if (entry === undefined) continue
      bytes += entry.value.length
      if (bytes > maxRescuedBytes) break
      rescued.push({ _tag: "Put", key, entry: { value: jsonText(stringOf(entry.value)), expiresAt: entry.expiresAt } })
    }
    this.forgetAll("stand_in_lost", now, rescued.length)
    for (const write of rescued.reverse()) this.entries.apply(write, now)
  }

  /**
   * A client that knows nothing of stand-ins has written a key. What this node holds under that key for others is old
   * now, and so is the owner's entry.
   */
  writtenPlainly(key: string, now: number): void {
    if (!this.absences.isStandingIn) return
    for (const [place, absent] of this.absences.placesOf(key)) {
      this.fences.written(place)
      if (!this.entries.apply({ _tag: "Delete", key: place }, now)) continue
      if (isStamp(key)) this.fences.dropped(place, now)
      this.wroteFor(absent, key, now)
    }
  }

  /** A key of absent owners was written here; without a key, all of them were. */
  wroteFor(absent: string, key: string | undefined, now: number): void {
    this.fences.log?.stoodIn()
    if (key === undefined) this.absences.wroteAll(absent, now)
    else this.absences.wrote(absent, key, now)
  }

  /** Makes a new tag version where two compete and their order is unknown. It invalidates whatever either one did. */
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
    this.quarantine?.verify(key)
    this.writes.written(key, now)
    return isDone && write._tag === "Delete"
  }

  /** More keys were written elsewhere than can be listed. Without a filter, they may be any. */
  private forgetMatching(filter: KeyFilter | undefined, now: number): void {
    if (filter === undefined || this.filters === maxFilters) {
      this.forgetAll("all_written_while_away", now)
      return
    }
    this.fences.unlistedWritten()
    this.writes.allWritten()
    this.filters++
    this.entries.removeWhere(
      (key) => fitsFilter(key) && filter.mayHave(key),
      (removed) => {
        this.filters--
        this.onDrop("written_while_away", removed)
      }
    )
  }

  /** `rescued` entries are stored again afterwards, and are not reported as dropped. */
  private forgetAll(reason: Reason, now: number, rescued = 0): void {
    this.onDrop(reason, this.entries.size(now) - rescued)
    this.quarantine = undefined
    this.fences.flushed()
    this.writes.allWritten()
    this.fences.lostStamps(now)
    this.entries.apply({ _tag: "Flush" }, now)
  }
}
