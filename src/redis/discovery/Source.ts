/** Who knows the masters, and how they are asked. */
import type { Fault } from "../../model/GhostDBError.js"
import type { Connection, Dial } from "../connection/Connection.js"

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
  /** Notes an informant's answer, or is rejected with a `Fault`. */
  readonly ask: (connection: Connection, informant: Address) => Promise<void>
  /** Whether the answers so far will do if the others are late. */
  readonly isSettled: () => boolean
  /** Gives at least one master, or the reason for commands. `asked` includes those who have not answered. */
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
}

/** A Cluster, or the Sentinels of a group. */
export interface Source {
  readonly inquire: (occasion: Occasion) => Inquiry
  readonly dial: (informant: Address) => ReturnType<Dial>
  /** Whether a change would go unnoticed until the next question. */
  readonly isDeaf?: () => boolean
  readonly close?: () => void
}

export interface SourceEvents {
  /** The masters may have changed, and this informant knows. */
  readonly changed: (from?: Address) => void
  readonly warn: (message: string) => void
}

export type MakeSource = (events: SourceEvents) => Source
