/**
 * Tells fallback nodes of this client's writes on a node that other clients cannot reach. A **fallback node** serves a
 * key for the clients that cannot reach its owner on the hash ring. Clients **report** such owners to each other in a
 * shared membership record, which each reads and updates in a periodic **exchange**.
 *
 * Say a cut-off client has put a session on a fallback node, and this client deletes it on the owner. Unlike a loaded
 * value, a value that was put may have no other source, so it is not dropped merely because it may be outdated. The
 * fallback node has to hear of the delete.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Target } from "../../core/backend/ClientContext.ts"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Membership from "./Membership.ts"

/** Keys, and when the last write of each began by the monotonic clock. */
type Writes = ReadonlyMap<string, number>

/** At most this many keys wait for an exchange. On Cloudflare Workers, no exchange follows a plain command. */
const maxKeys = 100_000

export class Forwarding {
  readonly #nodes: Nodes
  readonly #clock: Clock.Clock
  #writes = new Map<string, number>()
  /**
   * For each membership record, the nodes that have answered that they are no owner's fallback node, and so need no
   * messages. That holds until the record is replaced, since a client reports an owner before it uses a fallback node.
   */
  readonly #withoutCopies = new WeakMap<Membership.Membership, Set<string>>()

  constructor(nodes: Nodes, clock: Clock.Clock) {
    this.#nodes = nodes
    this.#clock = clock
  }

  /**
   * Remembers the keys of a `put` or `delete` for the next exchange. The package's own volatile keys, such as locks,
   * are left out. So are two kinds of conditional write, which end no value that was put: a removal by a `ttl` of 0,
   * and a write of the entry that records a tag's expiry.
   */
  add(targets: ReadonlyArray<Target>, isConditional: boolean): void {
    const now = Fibers.now(this.#clock)
    for (const { key, ttl } of targets) {
      if (typeof key !== "string" || ReservedKeys.isVolatile(key) || this.#writes.size >= maxKeys) continue
      if (!isConditional || (ttl !== 0 && !ReservedKeys.namesTagVersion(key))) this.#writes.set(key, now)
    }
  }

  /** Takes the writes so far. An exchange calls this before it reads the record, so it sees all earlier reports. */
  take(): Writes {
    const writes = this.#writes
    this.#writes = new Map()
    return writes
  }

  /**
   * Forwards the writes that went to a server which some client has ever reported as unreachable. Each other node that
   * the exchange has `reached` is told of them, since any may be a fallback node.
   */
  send(writes: Writes, record: Membership.Membership, reached: Iterable<string>): Effect.Effect<void> {
    const withoutCopies = this.#withoutCopies.getOrInsertComputed(record, () => new Set())
    const targets = [...reached].filter((node) => !withoutCopies.has(node))
    if (targets.length === 0) return Effect.void
    const { nodes, ring } = this.#nodes.state.current
    const live = nodes.states.map(({ death, node }) => (death === undefined ? node : undefined))
    const toForward = [...writes].flatMap(([key, at]) => {
      const server = Ring.find(ring, key, (position) => live[position])
      return server !== undefined && Membership.absenceOf(record, server) !== undefined ? { key, at, server } : []
    })
    const sendTo = (node: string) => {
      const elsewhere = new Map(toForward.flatMap(({ at, key, server }) => (server === node ? [] : [[key, at]])))
      if (elsewhere.size === 0) return Effect.void
      // `overtake` has the node drop its older copies of these keys, and says whether it stands in for any owner.
      return Effect.map(this.#nodes.overtake(node, elsewhere), (standsIn) => standsIn || withoutCopies.add(node))
    }
    return Effect.forEach(targets, (node) => Effect.ignore(sendTo(node)), { concurrency: "unbounded", discard: true })
  }
}
