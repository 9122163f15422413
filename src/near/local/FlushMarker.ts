/**
 * Lets **local values**, the results of queries with `local: true`, notice a flush of Redis. They are stored only in
 * this process, so a flush removes no key of theirs. But Redis **reports** changed keys to this process. So local
 * values are kept only while one special entry, the **marker**, is known to exist, and any report of it ends them all.
 * A flush removes the marker, and so does a client that could not expire a tag (`redis/consistency/LocalMarker.ts`).
 *
 * The marker has the format of the entry that holds a tag's version, so `TagVersions` reads and creates it.
 */
import * as Effect from "effect/Effect"
import * as TagVersions from "../../cache/tags/TagVersions.ts"
import type { Backend, Memory } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { localMarker } from "../../core/backend/ReservedKeys.ts"

/**
 * The lifetime is in milliseconds. The marker's expiry is reported too, and ends all local values. `skipsProbation`
 * asks not to be among the new entries that a full node evicts first.
 */
const markerOptions = { lifetime: 30 * 86_400_000, skipsProbation: () => true }

/**
 * The marker is read this often while it is in use, so that a full server does not evict it as idle. After a server has
 * refused to store it, the next attempt waits equally long. In milliseconds.
 */
const interval = 1000

export class FlushMarker {
  private readonly now: Memory["now"]
  /** True if a read has found the marker, and no report of it has come since that read was sent. */
  isThere = false
  #reports = 0
  #readAt = -Infinity
  #refusedAt = -Infinity

  constructor(now: Memory["now"]) {
    this.now = now
  }

  /** Called when the marker may have changed. */
  reported(): void {
    this.isThere = false
    this.#reports++
  }

  /**
   * Makes the marker if it is missing, and says whether it is there. `confirm` waits until Redis has reported all
   * earlier writes.
   */
  ensure(backend: Backend, confirm: () => Effect.Effect<boolean>): Effect.Effect<boolean> {
    const now = this.now()
    if (!this.isThere) return now - this.#refusedAt < interval ? Effect.succeed(false) : this.#make(backend, confirm)
    if (now - this.#readAt < interval) return Effect.succeed(true)
    this.#readAt = now
    return Effect.as(ClientContext.fork(backend.context, Effect.withTracerEnabled(read(backend), false)), true)
  }

  #make(backend: Backend, confirm: () => Effect.Effect<boolean>): Effect.Effect<boolean> {
    return Effect.gen({ self: this }, function* () {
      for (let attempt = 0; attempt < TagVersions.attempts && !this.isThere; attempt++) {
        const reports = this.#reports
        const states = yield* read(backend)
        const state = states.get(localMarker)?._tag
        if (state === "Unknown") return false
        if (state === "Missing") {
          const made = yield* TagVersions.makeMissing(backend, states, markerOptions)
          if (made.get(localMarker)?._tag !== "Version") {
            this.#refusedAt = this.now()
            return false
          }
        }
        // Wait for the report of the marker's creation, by whichever client. It would otherwise end the first values.
        if (!(yield* confirm())) return false
        // Only a read that no report has followed proves that it exists, so a new marker is read in another round.
        this.isThere ||= state === "Version" && reports === this.#reports
        this.#readAt = this.now()
      }
      return this.isThere
    })
  }
}

/** Reads the marker from the server, bypassing the near cache. The state is `Unknown` if the read fails. */
const read = (backend: Backend) => TagVersions.read(backend, [localMarker], true)
