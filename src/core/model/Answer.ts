/**
 * A server's answers to the commands on keys. They say more than the public service passes on. A miss may carry a
 * fence: a token by which the server refuses the value that is then loaded, if the key was written meanwhile.
 */
import * as Option from "effect/Option"
import type { Fence } from "./Fence.ts"
import type { StoreResult } from "./GhostDBService.ts"
import type { Json } from "./Json.ts"

export class Hit {
  readonly value: Json
  readonly timeLeft: number | undefined
  readonly _tag = "Hit"

  /** If the read asked for it and the server says it, the entry expires in `timeLeft` milliseconds. */
  constructor(value: Json, timeLeft?: number | undefined) {
    this.value = value
    this.timeLeft = timeLeft
  }
}

export class Miss {
  readonly fence: Fence | undefined
  readonly _tag = "Miss"

  /** A node of this package sends a fence with each miss, so the load that follows need not request a fence. */
  constructor(fence?: Fence | undefined) {
    this.fence = fence
  }
}

export type Read = Hit | Miss

export const miss: Miss = new Miss()

/**
 * The answer to a `put` or an `add`.
 *
 * - `REFUSED`: the entry had a fence, and its key may have been written since the fence was handed out.
 * - `TOO_LARGE`: the request exceeds `maxRequestBytes` or the server's own limit.
 * - `NOT_STORED`: an `add` found an entry, or a client that fails open dropped the write.
 */
export type Written = "STORED" | "REFUSED" | "TOO_LARGE" | "NOT_STORED"

export const toOption = (read: Read): Option.Option<Json> =>
  read._tag === "Hit" ? Option.some(read.value) : Option.none()

export const toStoreResult = (written: Written): StoreResult => (written === "STORED" ? written : "NOT_STORED")
