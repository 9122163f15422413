/**
 * A fallback node serves the keys of an unreachable node, their owner, and may trust those entries only while that
 * outage lasts. This file tracks its **witnesses**: the clients that still cannot reach the owner. While one remains,
 * the outage goes on, however little a new client has seen of it.
 *
 * A client is known by its connection, which closes when the process ends or is killed, but not when it is busy or
 * idle. A connection can outlive its client, as behind a proxy, so it counts only for a while after its last request.
 */

/** The connection of a request. */
export interface Link {
  readonly destroyed: boolean
}

/** For so many milliseconds after its last request in the owner's place, a connection counts. */
const maxIdleTime = 30_000

/** One witness is enough, so few are kept. Other clients soon fill a free place: even idle ones send reads. */
const maxLinks = 16

export class Witnesses {
  /** When each connection had its last request. */
  readonly #usedAt = new Map<Link, number>()

  add(link: Link, now: number): void {
    if (!this.#usedAt.has(link)) this.#prune(now)
    if (this.#usedAt.has(link) || this.#usedAt.size < maxLinks) this.#usedAt.set(link, now)
  }

  remain(now: number): boolean {
    this.#prune(now)
    return this.#usedAt.size > 0
  }

  #prune(now: number): void {
    for (const [link, usedAt] of this.#usedAt)
      if (link.destroyed || now - usedAt > maxIdleTime) this.#usedAt.delete(link)
  }
}
