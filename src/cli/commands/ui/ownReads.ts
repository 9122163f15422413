/**
 * Records the reads that the page of `ghostdb ui` causes. Nodes count them like any others, so they would distort the
 * hit rate.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { KeyResult, Read } from "../../../core/backend/Backend.ts"
import * as Service from "../../../core/backend/Service.ts"
import type { GhostDBService } from "../../../core/model/GhostDBService.ts"
import * as Ring from "../../../core/ring/Ring.ts"

export interface OwnRead {
  /** When it was answered, in epoch milliseconds. */
  readonly at: number
  readonly isHit: boolean
}

/** How many of its latest reads are kept for a node. */
const maxKept = 5000

export const make = () => {
  const byNode = new Map<string, Array<OwnRead>>()
  return {
    on: (node: string): ReadonlyArray<OwnRead> => byNode.get(node) ?? [],
    recording: (db: GhostDBService): GhostDBService => {
      const backend = Service.backendOf(db)
      const record = Effect.fnUntraced(function* (
        keys: ReadonlyArray<string>,
        results: ReadonlyArray<KeyResult<Read>>
      ) {
        // The client's ring lacks its dead nodes, so a key's owner on it is the node that has answered.
        const ring = yield* db.ring ?? Effect.succeed(Ring.make([]))
        const at = yield* Clock.currentTimeMillis
        for (const [index, result] of results.entries()) {
          const node = Ring.owner(ring, keys[index] ?? "")
          if (node === undefined || Result.isFailure(result)) continue
          const reads = byNode.get(node) ?? []
          byNode.set(node, reads)
          if (reads.push({ at, isHit: result.success._tag === "Hit" }) > maxKept) reads.shift()
        }
      })
      return Service.make({
        ...backend,
        get: (key, options) => Effect.tap(backend.get(key, options), (read) => record([key], [Result.succeed(read)])),
        getMany: (keys, options) => Effect.tap(backend.getMany(keys, options), (results) => record(keys, results))
      })
    }
  }
}
