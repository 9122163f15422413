/**
 * The fields that commands on keys carry for the hinted handoff, shared by clients and nodes. While a key's owner (its
 * node on the ring) is unreachable, a fallback node serves the key, and lists the keys that are written there as
 * **hints**. A request to a fallback node names the absent owners, and a node may answer with a redirect.
 * `server/handoff/README.md` explains the handoff.
 */
import { key as ledgerKey } from "./Ledger.ts"

/** The key of the gossip record, on each node, in which clients say which nodes they cannot reach. */
export const gossipKey = "\u0001roll:"

/** Whether clients poll a key on each node: the gossip record, or the record of outages that lost removals. */
export const isPolled = (key: string | undefined): boolean => key === gossipKey || key === ledgerKey

/** A node that owns a key on the ring, and that the client cannot reach. */
export interface Absent {
  readonly owner: string
  /**
   * The fallback node's sequence number for the owner's current absence, as far as the client knows it. Each return of
   * the owner begins a new term.
   */
  readonly term: number
}

/** What a client has seen of an absent owner. The ages are in milliseconds. */
export interface Sighting {
  /** The time since the client began its last command that the owner answered. */
  readonly sinceHeard: number
  /** For how long the client has certainly been unable to reach the owner. */
  readonly sinceLost: number
  /** Whether the owner refuses connections. It then counts as down for everybody, so its return ends the `term`. */
  readonly isDown: boolean
}

/** A node reads at most this many absent owners from one request, and `maxAddressLength` characters of an address. */
const maxOwners = 1024
export const maxAddressLength = 300

/** Encodes absent owners as a request's member `Absent`, such as `10.0.0.1:7991 0`. The key's own owner comes first. */
export const encodeAbsent = (owners: ReadonlyArray<Absent>): string =>
  owners.map(({ owner, term }) => `${owner} ${term}`).join(",")

export const decodeAbsent = (text: string): ReadonlyArray<Absent> =>
  text.split(",", maxOwners).map((one) => {
    const at = one.lastIndexOf(" ")
    return { owner: one.slice(0, at).slice(0, maxAddressLength), term: Number(one.slice(at + 1)) }
  })

/** Encodes sightings as a request's member `Seen`, in the order of the owners in `Absent`. */
export const encodeSeen = (sightings: ReadonlyArray<Sighting>): string =>
  sightings
    .map(({ isDown, sinceHeard, sinceLost }) => `${Math.ceil(sinceHeard)} ${Math.ceil(sinceLost)} ${Number(isDown)}`)
    .join(",")

export const decodeSeen = (text: string | undefined): ReadonlyArray<Sighting> =>
  (text?.split(",", maxOwners) ?? []).map((one) => {
    const [heard, lost, down] = one.split(" ", 3)
    return { sinceHeard: Number(heard), sinceLost: Number(lost), isDown: down === "1" }
  })

/** A node has not carried a command out. The client does what the redirect asks for, and sends the command again. */
export type Redirect =
  /** The node has been away. It does not serve until a client passes on the keys that peers wrote in its place. */
  | { readonly _tag: "Returning" }
  /** The node is back, but hides its old entries until it has all peers' hints. The client may reach those peers. */
  | { readonly _tag: "Quarantined" }
  /** The node has hints for `owner` that nobody has passed on. */
  | { readonly _tag: "HasHints"; readonly owner: string }
  /** The request refers to an absence of `owner` that ended `age` milliseconds ago. `term` is the current number. */
  | { readonly _tag: "NewTerm"; readonly owner: string; readonly term: number; readonly age: number }
  /** The node has refused a write as late, by its idempotency key. `time` is that of the node's clock. */
  | { readonly _tag: "Late"; readonly time: number }

/** Encodes a redirect as the member `Returned`, which is the only member of such a reply. */
export const encodeRedirect = (redirect: Redirect): string => {
  switch (redirect._tag) {
    case "Returning":
      return ""
    case "Quarantined":
      return "?"
    case "HasHints":
      return redirect.owner
    case "NewTerm":
      return `${redirect.owner} ${redirect.term} ${redirect.age}`
    case "Late":
      return `@ ${Math.floor(redirect.time)}`
  }
}

export const decodeRedirect = (text: string): Redirect | undefined => {
  const [owner = "", term, age] = text.split(" ", 3)
  if (owner === "") return { _tag: "Returning" }
  if (owner === "?") return { _tag: "Quarantined" }
  if (owner === "@") return Number.isFinite(Number(term)) ? { _tag: "Late", time: Number(term) } : undefined
  if (term === undefined) return { _tag: "HasHints", owner }
  return Number.isFinite(Number(term)) ? { _tag: "NewTerm", owner, term: Number(term), age: Number(age) } : undefined
}
