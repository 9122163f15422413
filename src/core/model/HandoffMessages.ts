/**
 * The messages of the route `/handover` and their replies, which clients and nodes share. They serve the hinted
 * handoff: while a key's owner is away, other nodes serve its keys. These fallback nodes record which keys are written
 * (the **hints**). Nodes do not talk to each other, so a client passes the hints on when the owner returns:
 *
 * 1. `Status` shows that the owner is behind.
 * 2. For each other node, `Collect` gets its hints. `Invalidate` drops those keys on the owner, or `InvalidateMatching`
 *    or `InvalidateAll` if they were too many to list. `Confirm` lets the node forget them.
 * 3. `Settle` lets the owner serve again.
 * 4. If a node has not answered in step 2, a client repeats that step later, and tells the owner by `Report`.
 *
 * Three more messages share the route. A client sends `Overtake` after writing on an owner that other clients cannot
 * reach. `TakeFences` and `ReleaseFences` go to a **gateway**, a node that answers from another store, such as Redis.
 *
 * The messages are alike in all versions of GhostDB's protocol. Times are sent as ages in milliseconds, so that no two
 * clocks need agree.
 */
import * as Schema from "effect/Schema"
import { isRecord } from "./JsonCodec.ts"

/** What a client has learned from a peer, which is any node other than the returning owner. */
export interface Peer {
  readonly node: string
  /** Whether the client has passed the peer's hints on to the owner. */
  readonly isReached: boolean
  /**
   * For how many milliseconds back the peer's hints are complete. If the peer was not reached, for how long it has
   * counted as dead.
   */
  readonly age: number
}

/** Keys, each with the milliseconds since its write began. */
export type AgedWrites = ReadonlyArray<readonly [key: string, age: number]>

export type Message =
  /** Asks an owner for its {@link Status}. `away` is for how long the client could not reach it. */
  | { readonly _tag: "Status"; readonly away: number | undefined }
  /** Asks a fallback node for its {@link Hints}. With `isBack`, the node also stops serving the owner's keys. */
  | { readonly _tag: "Collect"; readonly owner: string; readonly isBack: boolean }
  /**
   * Makes an owner drop keys that were written on a fallback node. A tag's version (the small entry that tagged entries
   * must match) is replaced instead.
   */
  | {
      readonly _tag: "Invalidate"
      readonly keys: ReadonlyArray<string>
      /** For each key, a time of the owner's {@link Status.clock} by which it was written. A later value stays. */
      readonly times?: ReadonlyArray<number> | undefined
      /** Whether the client extends the lifetimes of tags' versions. Only then do the new ones get a TTL. */
      readonly renewsVersions?: boolean | undefined
    }
  /** Makes an owner drop the keys that match a Bloom filter. */
  | { readonly _tag: "InvalidateMatching"; readonly filter: string }
  | { readonly _tag: "InvalidateAll" }
  /** Makes a fallback node drop its earlier values of keys that were written on their owner. */
  | { readonly _tag: "Overtake"; readonly writes: AgedWrites }
  /** Lets a fallback node forget the hints with this id, because the owner has them. */
  | { readonly _tag: "Confirm"; readonly owner: string; readonly id: number }
  /**
   * Lets a returning owner serve again, because the client has tried to collect the hints of all its peers.
   * `incarnation` is that of the {@link Status} with which the handoff began.
   */
  | {
      readonly _tag: "Settle"
      readonly peers: ReadonlyArray<Peer>
      readonly away: number | undefined
      readonly incarnation?: string | undefined
    }
  /**
   * Tells an owner about peers whose hints it still awaits. Until it has all hints, it hides its older entries.
   * `incarnation` is that of the {@link Status} which the client got before it visited the peers.
   */
  | { readonly _tag: "Report"; readonly peers: ReadonlyArray<Peer>; readonly incarnation?: string | undefined }
  /** Asks a gateway for the fences of keys: tokens by which it refuses a loaded value if its key was written since. */
  | {
      readonly _tag: "TakeFences"
      readonly keys: ReadonlyArray<string>
      /** Whether readers check the entries' own expiry, so that Redis may keep an old one past its TTL for the load. */
      readonly isExact: boolean
      /** Asks for fences that survive other loads of their keys. Only a `put` or `add` without a fence voids them. */
      readonly isWatch?: true
    }
  /** Gives a gateway back the fences that no `put` has used. */
  | { readonly _tag: "ReleaseFences"; readonly unused: ReadonlyArray<readonly [key: string, fence: string]> }

/** A request body that is not a valid message. `problem` names the faulty member, and never quotes its value. */
export interface Malformed {
  readonly _tag: "Malformed"
  readonly problem: string
}

const Strings = Schema.Array(Schema.String)
const Times = Schema.Array(Schema.Finite)
const Ages = Schema.Record(Schema.String, Schema.Finite)

/**
 * The members of all messages. On the wire a message has no `_tag`: the members that are present tell the messages
 * apart. Unknown members are ignored.
 */
const members = {
  Away: Schema.optional(Schema.Finite),
  Owner: Schema.optional(Schema.String),
  IsBack: Schema.optional(Schema.Boolean),
  Written: Schema.optional(Schema.NullOr(Strings)),
  Times: Schema.optional(Times),
  Renews: Schema.optional(Schema.Boolean),
  Filter: Schema.optional(Schema.String),
  Overtaken: Schema.optional(Schema.Array(Schema.Tuple([Schema.String, Schema.Finite]))),
  Told: Schema.optional(Schema.String),
  Id: Schema.optional(Schema.Finite),
  Known: Schema.optional(Schema.Finite),
  Incarnation: Schema.optional(Schema.String),
  Kept: Schema.optional(Ages),
  Unreached: Schema.optional(Ages),
  Keys: Schema.optional(Strings),
  IsExact: Schema.optional(Schema.Boolean),
  IsWatch: Schema.optional(Schema.Boolean),
  Unused: Schema.optional(Schema.Array(Schema.Tuple([Schema.String, Schema.String])))
}

const Document = Schema.Struct(members)
type Document = typeof Document.Type

const isDocument = Schema.is(Document)

const agesOf = (peers: ReadonlyArray<Peer>): Document => {
  const ages = (isReached: boolean) =>
    Object.fromEntries(peers.flatMap((peer) => (peer.isReached === isReached ? [[peer.node, peer.age]] : [])))
  return { Kept: ages(true), Unreached: ages(false) }
}

const peersOf = ({ Kept = {}, Unreached = {} }: Document): ReadonlyArray<Peer> => [
  ...Object.entries(Kept).map(([node, age]) => ({ node, isReached: true, age })),
  ...Object.entries(Unreached).map(([node, age]) => ({ node, isReached: false, age }))
]

export const encode = (message: Message): Document => {
  switch (message._tag) {
    case "Status":
      return { Away: message.away }
    case "Collect":
      return { Owner: message.owner, IsBack: message.isBack }
    case "Invalidate":
      return { Written: message.keys, Times: message.times, Renews: message.renewsVersions }
    case "InvalidateMatching":
      // `Written: null` identifies both this message and the next.
      return { Written: null, Filter: message.filter }
    case "InvalidateAll":
      return { Written: null }
    case "Overtake":
      return { Overtaken: message.writes }
    case "Confirm":
      return { Told: message.owner, Id: message.id }
    case "Settle":
      // `Known` tells this message from the next. Its value is not read.
      return { Known: 0, Away: message.away, Incarnation: message.incarnation, ...agesOf(message.peers) }
    case "Report":
      return { Incarnation: message.incarnation, ...agesOf(message.peers) }
    case "TakeFences":
      return { Keys: message.keys, IsExact: message.isExact, ...(message.isWatch && { IsWatch: true }) }
    case "ReleaseFences":
      return { Unused: message.unused }
  }
}

const malformed = (problem: string): Malformed => ({ _tag: "Malformed", problem })

const whyMalformed = (document: unknown): Malformed => {
  if (!isRecord(document)) return malformed("the request body is not a JSON object")
  const name = Object.keys(members).find((name) => !isDocument({ [name]: document[name] }))
  return malformed(`"${name}" has the wrong type`)
}

export const decode = (document: unknown): Message | Malformed => {
  if (!isRecord(document) || !isDocument(document)) return whyMalformed(document)
  const { Away: away, Filter, Id, IsBack, IsExact, Kept, Keys, Known, Owner, Told, Unused, Written } = document
  if (Owner !== undefined) return { _tag: "Collect", owner: Owner, isBack: IsBack === true }
  if (Told !== undefined) {
    return Id === undefined ? malformed('"Told" needs an "Id"') : { _tag: "Confirm", owner: Told, id: Id }
  }
  if (Written === null) {
    return Filter === undefined ? { _tag: "InvalidateAll" } : { _tag: "InvalidateMatching", filter: Filter }
  }
  if (Written !== undefined) {
    return { _tag: "Invalidate", keys: Written, times: document.Times, renewsVersions: document.Renews }
  }
  if (document.Overtaken !== undefined) return { _tag: "Overtake", writes: document.Overtaken }
  if (Kept !== undefined) {
    const report = { peers: peersOf(document), incarnation: document.Incarnation }
    return Known === undefined ? { _tag: "Report", ...report } : { _tag: "Settle", ...report, away }
  }
  if (Keys !== undefined)
    return {
      _tag: "TakeFences",
      keys: Keys,
      isExact: IsExact === true,
      ...(document.IsWatch === true && { isWatch: true })
    }
  if (Unused !== undefined) return { _tag: "ReleaseFences", unused: Unused }
  return { _tag: "Status", away }
}

/** The reply to all messages but `Collect`, `Overtake` and `TakeFences`. */
export interface Status {
  /** True if no client has sent the node `Settle` since it started, or since the asking client lost it. */
  readonly isBehind: boolean
  /** The peers whose hints the node still awaits. A gateway names none. */
  readonly awaits: ReadonlyArray<string> | undefined
  /** A name that changes with each start of the node, and each pause that it notices. A gateway has none. */
  readonly incarnation?: string | undefined
  /** The time of the node's monotonic clock, in milliseconds. A gateway has none, nor has a node before its handoff. */
  readonly clock?: number | undefined
}

const StatusDocument = Schema.Struct({
  IsBehind: Schema.Boolean,
  Awaits: Schema.optional(Strings),
  Incarnation: Schema.optional(Schema.String),
  Clock: Schema.optional(Schema.Finite)
})
const isStatus = Schema.is(StatusDocument)

export const encodeStatus = ({ awaits, clock, incarnation, isBehind }: Status): typeof StatusDocument.Type => ({
  IsBehind: isBehind,
  Awaits: awaits,
  Incarnation: incarnation,
  Clock: clock
})

export const decodeStatus = (document: unknown): Status | undefined =>
  isStatus(document)
    ? { isBehind: document.IsBehind, awaits: document.Awaits, incarnation: document.Incarnation, clock: document.Clock }
    : undefined

/** The reply to `Collect`: which keys a fallback node has written for an owner. */
export interface Hints extends Pick<Status, "clock" | "incarnation"> {
  /**
   * A fallback node numbers an owner's absences, so that values of one outage are never served in the next. With
   * `isBack`, this is the next number: if it is 6, the node redirects requests in the owner's place that still have 5.
   */
  readonly term: number | undefined
  readonly id: number
  /** For how many milliseconds back the node's hints are complete. */
  readonly age: number
  /** The owner's keys that were written. `null` stands for all keys. */
  readonly keys: ReadonlyArray<string> | null
  /** When each of `keys` was last written, by the fallback node's `clock`. */
  readonly times?: ReadonlyArray<number> | undefined
  /** A Bloom filter of further keys, which were too many to list. Only nodes read it. */
  readonly filter: string | undefined
  /** The peers whose hints the fallback node awaits itself. */
  readonly awaits: ReadonlyArray<string>
}

/** The other reply to `Collect`: another client is passing the hints on. */
export const busy = "busy"

const HintsDocument = Schema.Union([
  Schema.Struct({ Busy: Schema.Literal(true) }),
  Schema.Struct({
    Term: Schema.optional(Schema.Finite),
    Id: Schema.Finite,
    // This is `Hints.age`. It has only its name in common with the member that marks a `Settle`.
    Known: Schema.Finite,
    Written: Schema.NullOr(Strings),
    Listed: Schema.optional(Schema.NullOr(Strings)),
    Filter: Schema.optional(Schema.String),
    Times: Schema.optional(Times),
    Clock: Schema.optional(Schema.Finite),
    Incarnation: Schema.optional(Schema.String),
    Awaits: Schema.optional(Strings)
  })
])
const isHints = Schema.is(HintsDocument)

export const encodeHints = (hints: Hints | typeof busy): typeof HintsDocument.Type => {
  if (hints === busy) return { Busy: true }
  const { age, awaits, clock, filter, id, incarnation, keys, term, times } = hints
  // Beside a filter, the listed keys are in `Listed`, and `Written` is null.
  const written = filter === undefined ? { Written: keys } : { Written: null, Listed: keys, Filter: filter }
  const timed = { Times: times, Clock: clock, Incarnation: incarnation }
  return { Term: term, Id: id, Known: age, ...written, ...timed, Awaits: awaits }
}

export const decodeHints = (document: unknown): Hints | typeof busy | undefined => {
  if (!isHints(document)) return undefined
  if ("Busy" in document) return busy
  const { Awaits = [], Filter, Id, Known, Listed = null, Term, Written } = document
  const keys = Filter === undefined ? Written : Listed
  const timed = { times: document.Times, clock: document.Clock, incarnation: document.Incarnation }
  return { term: Term, id: Id, age: Known, keys, filter: Filter, ...timed, awaits: Awaits }
}

/** The reply to `Overtake`: whether the node may hold entries for any owner. */
export const encodeStandsIn = (StandsIn: boolean) => ({ StandsIn })

export const decodeStandsIn = (document: unknown): boolean => isRecord(document) && document.StandsIn === true

/** The reply to `TakeFences`, in the order of the keys. `null` stands for a key that needs no fence. */
export type Fences = ReadonlyArray<string | null>

const FencesDocument = Schema.Struct({ Fences: Schema.Array(Schema.NullOr(Schema.String)) })
const isFences = Schema.is(FencesDocument)

export const encodeFences = (Fences: Fences): typeof FencesDocument.Type => ({ Fences })

export const decodeFences = (document: unknown): Fences | undefined =>
  isFences(document) ? document.Fences : undefined
