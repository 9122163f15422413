/** What the commands of a near cache need of its state. `NearCache.ts` makes it. */
import type { Memory, Read, ReadOptions } from "../core/backend/Backend.ts"
import type { Admission } from "./NearAdmission.ts"
import type { Confirmations } from "./NearConfirmations.ts"
import type { NearEntries } from "./NearEntries.ts"
import type { NearRequests } from "./NearRequests.ts"

/** The near cache's entries and the operations on them. */
export interface Tier extends Pick<NearEntries, "drop" | "isYoung" | "peek"> {
  readonly requests: NearRequests
  /** The held value of a key, which counts as a hit. With `withTimeLeft`, it also says how much longer it is held. */
  readonly find: (key: string, withTimeLeft: boolean) => Read | undefined
  /**
   * Holds what a read with these options has found. The read was sent at `sentAt` of the monotonic clock. With
   * `wasHeld`, memory had the key, so the read may lack its TTL: an unchanged value keeps its expiry, and a changed one
   * may be dropped.
   */
  readonly hold: (key: string, read: Read, options: ReadOptions, sentAt: number, wasHeld: boolean) => void
  readonly admission: Admission
  readonly memory: Pick<Memory, "find" | "keep" | "now" | "served" | "watch">
  /** Counts keys that must be read from nodes. */
  readonly missed: (count: number) => void
  /** It is set if the near cache is consistent. */
  readonly confirmations: Confirmations | undefined
}
