/**
 * Remembers that a client has found another node behind this one's name. After a name has moved, only the clients that
 * are still connected to its old node can see that, so `ghostdb ping` hears of it here.
 */
import { nameOf } from "./JsonDocument.js"
import { document } from "./ServerDialect.js"

/** A report counts for this many milliseconds. A client with commands repeats it every five seconds. */
const keptFor = 15_000

const member = nameOf("Namesake")

export class NamesakeReport {
  #reportedAt = -Infinity

  /** Takes the report in the request that has been read. Gives `true` if the request asks, and a report counts. */
  answer(now: number): true | undefined {
    const isReport = document.simple(document.member(0, member))
    if (isReport === true) this.#reportedAt = now
    return (typeof isReport === "boolean" && now < this.#reportedAt + keptFor) || undefined
  }
}
