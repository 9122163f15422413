/**
 * Tells fallback nodes of this client's writes on a node that other clients cannot reach. A **fallback node** serves a
 * key for the clients that cannot reach its owner. Clients **report** such owners to each other in a shared membership
 * record, which each reads and updates in a periodic **exchange**.
 *
 * Say a cut-off client has put a session on a fallback node, and this client deletes it on the owner. A value that was
 * put may have no other source, so it is never dropped on suspicion. The fallback node has to hear of the delete.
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
  /** The nodes that stand in for no owner. A client reports an owner before that changes, which makes a new record. */
  readonly #withoutCopies = new WeakMap<Membership.Membership, Set<string>>()

  constructor(nodes: Nodes, clock: Clock.Clock) {
    this.#nodes = nodes
    this.#clock = clock
  }

  /** Remembers a write, unless it is a conditional removal or a conditional write of a tag, which end no put value. */
  add(targets: ReadonlyArray<Target>, isConditional: boolean): void {
    const now = Fibers.now(this.#clock)
    for (const { key, ttl } of targets) {
      if (typeof key !== "string" || ReservedKeys.isVolatile(key) || this.#writes.size >= maxKeys) continue
      if (!isConditional || (ttl !== 0 && !ReservedKeys.namesTagVersion(key))) this.#writes.set(key, now)
    }
  }

  /** Gives the writes so far to an exchange that begins, and that will therefore read all reports made before them. */
  take(): Writes {
    const writes = this.#writes
    this.#writes = new Map()
    return writes
  }

  /** Tells each `reached` node of the writes that went to another node, if any client has ever reported that one. */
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
      const own = new Map(toForward.flatMap(({ at, key, server }) => (server === node ? [] : [[key, at]])))
      if (own.size === 0) return Effect.void
      return Effect.map(this.#nodes.overtake(node, own), (standsIn) => standsIn || withoutCopies.add(node))
    }
    return Effect.forEach(targets, (node) => Effect.ignore(sendTo(node)), { concurrency: "unbounded", discard: true })
  }
}
