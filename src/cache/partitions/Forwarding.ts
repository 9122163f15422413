/**
 * Hints in the other direction: a client tells fallback nodes of its writes on an owner that others have missed. That
 * ends the written values of a cut-off client, which no doubt may hide. README.md has an example.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Target } from "../../core/backend/ClientContext.ts"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Note from "./Note.ts"

/** Keys, and when the last write of each began by the monotonic clock. */
type Writes = ReadonlyMap<string, number>

/** So many keys wait for a call at most. On Workers, none follows a plain command. */
const maxKeys = 100_000

export class Forwarding {
  readonly #nodes: Nodes
  readonly #clock: Clock.Clock
  #writes = new Map<string, number>()
  /** The nodes that hold nothing for others. Before that changes, a client makes a claim, which gives another note. */
  readonly #idle = new WeakMap<Note.Note, Set<string>>()

  constructor(nodes: Nodes, clock: Clock.Clock) {
    this.#nodes = nodes
    this.#clock = clock
  }

  /** Remembers a write. Conditional removals, and renewals and marks of tags, spare written values and are left out. */
  add(targets: ReadonlyArray<Target>, isConditional: boolean): void {
    const now = Fibers.now(this.#clock)
    for (const { key, ttl } of targets) {
      if (typeof key !== "string" || ReservedKeys.isVolatile(key) || this.#writes.size >= maxKeys) continue
      if (!isConditional || (ttl !== 0 && !ReservedKeys.namesTagVersion(key))) this.#writes.set(key, now)
    }
  }

  /** Gives the writes so far to a call that begins. That call reads all claims which were made before them. */
  take(): Writes {
    const writes = this.#writes
    this.#writes = new Map()
    return writes
  }

  /** Sends these nodes the writes that have gone to another one, if some client has ever missed that. */
  send(writes: Writes, note: Note.Note, reached: Iterable<string>): Effect.Effect<void> {
    const idle = this.#idle.getOrInsertComputed(note, () => new Set())
    const targets = [...reached].filter((node) => !idle.has(node))
    if (targets.length === 0) return Effect.void
    const { nodes, ring } = this.#nodes.state.current
    const live = nodes.states.map(({ death, node }) => (death === undefined ? node : undefined))
    const disputed = [...writes].flatMap(([key, at]) => {
      const server = Ring.find(ring, key, (position) => live[position])
      return server !== undefined && Note.absenceOf(note, server) !== undefined ? { key, at, server } : []
    })
    const sendTo = (node: string) => {
      const own = new Map(disputed.flatMap(({ at, key, server }) => (server === node ? [] : [[key, at]])))
      if (own.size === 0) return Effect.void
      return Effect.map(this.#nodes.overtake(node, own), (standsIn) => standsIn || idle.add(node))
    }
    return Effect.forEach(targets, (node) => Effect.ignore(sendTo(node)), { concurrency: "unbounded", discard: true })
  }
}
