/**
 * The types by which the masters are discovered. An informant is a Cluster node or a Sentinel that is asked for the
 * masters, and a seed is an address in the options.
 */
import type { Fault } from "../../core/model/GhostDBError.js"
import type { Connection, Dial, Timeouts } from "../connection/Connection.js"

export interface Address {
  readonly host: string
  readonly port: number
}

export const nameOf = ({ host, port }: Address): string => `redis://${host}:${port}`

/** Removes duplicate addresses, keeping the first occurrence of each. */
export const distinct = (addresses: ReadonlyArray<Address>): ReadonlyArray<Address> => [
  ...new Map(addresses.map((address) => [nameOf(address), address])).values()
]

export const shuffled = (addresses: ReadonlyArray<Address>): ReadonlyArray<Address> =>
  addresses
    .map((address) => ({ address, order: Math.random() }))
    .sort((a, b) => a.order - b.order)
    .map(({ address }) => address)

/** A master that a discovery has found. In a Cluster, a master with several ranges of slots appears once for each. */
export interface Master {
  readonly name: string
  readonly address: Address
  /** Identifies the server. It changes when another server takes over the same `name`. */
  readonly id: string
  /** Its ID in `CLUSTER NODES`, if the user may ask for that. */
  readonly listedAs?: string | undefined
  /** The first and the last slot. */
  readonly slots?: readonly [first: number, last: number]
}

/** One question for the masters, which may be put to several informants. */
export interface Inquiry {
  /** The nodes or Sentinels to ask, in order. Answers may add more. */
  readonly informants: () => ReadonlyArray<Address>
  /** How many more answers the query needs. */
  readonly missing: () => number
  /** This many more informants than needed are asked at once, so that a silent one delays nothing. */
  readonly spare: number
  /** Notes an informant's answer, or is rejected with a `Fault`. */
  readonly ask: (connection: Connection, informant: Address) => Promise<void>
  /**
   * For how many milliseconds to wait for further answers. It is undefined unless the answers so far are sufficient.
   */
  readonly patience: () => number | undefined
  /**
   * Gives at least one master, or the fault with which commands fail. `asked` has the informants that have answered,
   * failed or been late.
   */
  readonly conclude: (faults: ReadonlyArray<Fault>, asked: ReadonlyArray<Address>) => ReadonlyArray<Master> | Fault
}

/** The circumstances in which a query for the masters begins. */
export interface Occasion {
  /** The node or Sentinel whose report has caused the query, if any. */
  readonly from: Address | undefined
  /** Whether a master is away, or not at its address, so that the last informant may be behind the others. */
  readonly isSuspect: boolean
  /** Whether any master has its connection. */
  readonly isConnected: boolean
  /** True if this is only a periodic query and a seed has just confirmed the masters, which counts as one answer. */
  readonly isConfirmed: boolean
}

/** What a seed says: the present masters, other servers altogether, or neither. */
export type Sighting<A> =
  | { readonly _tag: "Confirmed" | "Unclear" }
  | { readonly _tag: "Elsewhere"; readonly servers: A }

/**
 * What the watch over the seeds needs from a Cluster or a group of Sentinels. The seeds are the addresses in the
 * options, and an `A` identifies the servers that a seed leads to.
 */
export interface Seeded<A> {
  readonly seeds: () => ReadonlyArray<Address>
  readonly dial: (informant: Address) => ReturnType<Dial>
  /** False until the first masters are known, with which a seed's answer is compared. */
  readonly needsLook: () => boolean
  readonly look: (connection: Connection, seed: Address) => Promise<Sighting<A>>
  readonly areAlike: (one: A, other: A) => boolean
  /** Switches to these servers, because most seeds lead to them. `moved` lists those seeds. */
  readonly follow: (servers: A, moved: ReadonlyArray<Address>) => void
  /** Is called for a seed that leads to other servers while most seeds do not. */
  readonly ignore: (seed: Address) => void
}

/** The part of `Seeds` that does not depend on whether the servers are a Cluster or under Sentinel. */
export interface SeedWatch {
  readonly areConfirmed: boolean
  readonly survey: () => Promise<void>
  readonly close: () => void
}

/** The warning of a process that follows its seeds. */
export const movedAway = (moved: ReadonlyArray<Address>, to: string): string =>
  `GhostDB follows ${moved.map(nameOf).join(", ")} to ${to}: if that has entries from earlier, as after a rollback, they may be old, so run flush`

/** The warning about an informant that belongs to other servers than those in use. */
export const ignoring = (informant: Address, other: string): string =>
  `GhostDB ignores ${nameOf(informant)}, which belongs to ${other} than the one in use: let all configured addresses lead to the same one, or a new process may use the other, and miss this process's writes`

/** A Cluster, or the Sentinels of a group. */
export interface Source {
  readonly inquire: (occasion: Occasion) => Inquiry
  readonly dial: (informant: Address) => ReturnType<Dial>
  /** The watch over its seeds. */
  readonly seeds: SeedWatch
  /** Whether a change of the masters would go unnoticed until the next query. */
  readonly isDeaf?: () => boolean
  readonly close?: () => void
}

export interface SourceEvents {
  /** Reports that the masters may have changed. `from` is a node or Sentinel that knows of the change. */
  readonly changed: (from?: Address) => void
  /** Reports that the seeds lead to other servers, so that a query under way is about the wrong ones. */
  readonly moved: () => void
  readonly warn: (message: string) => void
}

export type MakeSource = (events: SourceEvents, timeouts: Timeouts) => Source
