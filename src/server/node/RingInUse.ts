/**
 * The ring that a node's clients use. The node names it to each of them, so that one with another ring can warn. The
 * first ring stays while its clients use it, so that a script with a mistake alarms nobody else.
 */
import { isIdOrEmpty } from "../../core/model/RingId.js"
import { nameOf } from "./JsonDocument.js"
import { textOf } from "./ServerDialect.js"

/**
 * The ring in use is replaced when clients have claimed only other rings for this many milliseconds, as after a deploy.
 */
const contestTime = 5 * 60_000

/** A ring that nobody claims is forgotten after this many milliseconds. It outlasts the night of an idle service. */
const idleTime = 24 * 3_600_000

const names = { ring: nameOf("Ring"), was: nameOf("Was") }

export class RingInUse {
  #id = ""
  #claimedAt = -Infinity
  #contestedSince = Infinity

  /**
   * Records which ring the current request claims to use, and returns the id of the ring in use. Returns undefined if
   * the request has no valid `Ring`.
   */
  answer(now: number): string | undefined {
    const id = textOf(0, names.ring)
    if (!isIdOrEmpty(id)) return undefined
    if (now - this.#claimedAt >= idleTime) this.forget()
    if (id === "") return this.#id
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
