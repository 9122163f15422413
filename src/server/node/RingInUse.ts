/**
 * Tracks which hash ring a node's clients use. The node tells each client that ring's id, so that a client with a
 * different ring can warn. The first ring stays while its clients use it, so that one misconfigured script causes no
 * warnings in other clients.
 */
import { isIdOrEmpty } from "../../core/model/RingId.ts"
import { nameOf } from "./JsonDocument.ts"
import { textOf } from "./ServerDialect.ts"

/**
 * The ring in use is replaced when clients have announced only other rings for this many milliseconds, as after a
 * deploy.
 */
const contestTime = 5 * 60_000

/**
 * The ring in use is forgotten when no client has named it for this many milliseconds. That is longer than a service is
 * idle overnight.
 */
const idleTime = 24 * 3_600_000

const names = { ring: nameOf("Ring"), was: nameOf("Was") }

export class RingInUse {
  #id = ""
  #claimedAt = -Infinity
  #contestedSince = Infinity

  /**
   * Records which ring the current request announces, and returns the id of the ring in use. Returns undefined if the
   * request has no valid `Ring`. The id "" means none: a client that sends it only asks.
   */
  answer(now: number): string | undefined {
    // This reads a member of the request that was parsed last, whose top-level object has the number 0.
    const id = textOf(0, names.ring)
    if (!isIdOrEmpty(id)) return undefined
    if (now - this.#claimedAt >= idleTime) this.forget()
    if (id === "") return this.#id
    // `Was` is the client's previous ring, so a client that has changed the ring in use replaces it at once.
    if (["", id, textOf(0, names.was)].includes(this.#id) || now - this.#contestedSince >= contestTime) {
      this.#id = id
      this.#claimedAt = now
      this.#contestedSince = Infinity
    } else this.#contestedSince = Math.min(this.#contestedSince, now)
    return this.#id
  }

  forget(): void {
    this.#id = ""
  }
}
