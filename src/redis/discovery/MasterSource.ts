/** Who knows the masters, and how they are asked. */
import type { Fault } from "../../core/model/GhostDBError.js"
import type { Connection, Dial, Timeouts } from "../connection/Connection.js"

export interface Address {
  readonly host: string
  readonly port: number
}

export const nameOf = ({ host, port }: Address): string => `redis://${host}:${port}`

/** Keeps one of each address, in the place of its first occurrence. */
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
  /** Changes when another server has the name. */
  readonly id: string
  /** Its ID in `CLUSTER NODES`, if the user may ask for that. */
  readonly listedAs?: string | undefined
  /** The first and the last slot. */
  readonly slots?: readonly [first: number, last: number]
}

/** One question for the masters, which may be put to several informants. */
export interface Inquiry {
  /** Those who can be asked, in the order in which they are. Answers may add to them. */
  readonly informants: () => ReadonlyArray<Address>
  /** How many more answers it wants. */
  readonly missing: () => number
  /** So many more are asked at once, so that a silent informant delays nothing. */
  readonly spare: number
  /** Notes an informant's answer, or is rejected with a `Fault`. */
  readonly ask: (connection: Connection, informant: Address) => Promise<void>
  /** For how many milliseconds further answers are awaited, if the answers so far will do. */
  readonly patience: () => number | undefined
  /** Gives at least one master, or the reason for commands. `asked` has those who have answered, failed or been late. */
  readonly conclude: (faults: ReadonlyArray<Fault>, asked: ReadonlyArray<Address>) => ReadonlyArray<Master> | Fault
}

/** What is known as a question begins. */
export interface Occasion {
  /** The informant who has given the reason for it. */
  readonly from: Address | undefined
  /** Whether a master is away, or not at its address, so that the last informant may be behind the others. */
  readonly isSuspect: boolean
  /** Whether any master has its connection. */
  readonly isConnected: boolean
  /** Whether only the time has given the reason, and a seed has just confirmed the masters, which counts as an answer. */
  readonly isConfirmed: boolean
}

/** What a seed says: the present masters, other servers altogether, or neither. */
export type Sighting<A> =
  | { readonly _tag: "Confirmed" | "Unclear" }
  | { readonly _tag: "Elsewhere"; readonly servers: A }

/** Servers that were found through the addresses in the options, the seeds. An `A` tells servers from other ones. */
export interface Seeded<A> {
  readonly seeds: () => ReadonlyArray<Address>
  readonly dial: (informant: Address) => ReturnType<Dial>
  /** False until the first masters are known, with which a seed's answer is compared. */
  readonly needsLook: () => boolean
  readonly look: (connection: Connection, seed: Address) => Promise<Sighting<A>>
  readonly areAlike: (one: A, other: A) => boolean
  /** Most seeds lead to these servers. */
  readonly follow: (servers: A, moved: ReadonlyArray<Address>) => void
  /** This seed leads elsewhere, but most do not. */
  readonly ignore: (seed: Address) => void
}

/** What `Seeds.ts` offers to those who do not know the kind of the servers. */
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
  /** Whether a change would go unnoticed until the next question. */
  readonly isDeaf?: () => boolean
  readonly close?: () => void
}

export interface SourceEvents {
  /** The masters may have changed, and this informant knows. */
  readonly changed: (from?: Address) => void
  /** The seeds have moved, so a question that is under way is about the wrong servers. */
  readonly moved: () => void
  readonly warn: (message: string) => void
}

export type MakeSource = (events: SourceEvents, timeouts: Timeouts) => Source
