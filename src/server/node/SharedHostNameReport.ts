/**
 * Remembers that a client has found another node behind this node's host name. After a host name has moved, only the
 * clients that are still connected to its old node can see that, so `ghostdb ping` learns of it from their reports.
 */
import { nameOf } from "./JsonDocument.ts"
import { document } from "./ServerDialect.ts"

/**
 * How long a client's report of another node behind this host name stays valid, in milliseconds. A client that is
 * sending commands repeats its report every five seconds.
 */
const keptFor = 15_000

const member = nameOf("Namesake")

export class SharedHostNameReport {
  #reportedAt = -Infinity

  /**
   * Records a report, if the current request has `Namesake: true`. Returns `true` if the request has that member, true
   * or false, and the latest report is recent enough to count.
   */
  answer(now: number): true | undefined {
    const isReport = document.primitive(document.member(0, member))
    if (isReport === true) this.#reportedAt = now
    return (typeof isReport === "boolean" && now < this.#reportedAt + keptFor) || undefined
  }
}
