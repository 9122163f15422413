/**
 * Keeps the retry of a removal and a write of its key apart: whichever comes later waits for the other. A command may
 * be sent again for as long as its deadline lasts, so a retry beside a write could remove a value that was just stored.
 */
import * as Effect from "effect/Effect"
import * as Fibers from "../../core/runtime/Fibers.js"
import { attempt, type Removal } from "./Removals.js"

/** A write or a retry, from when it begins to wait until its end. */
interface Turn {
  readonly keys: ReadonlySet<string>
  readonly ended: Effect.Latch
}

/** A place in the line. The caller runs `ready` before its commands, and `leave` however they end. */
export interface Place {
  readonly ready: Effect.Effect<void>
  readonly leave: Effect.Effect<void>
}

const lineUp = (keys: ReadonlyArray<string>, own: Set<Turn>, others: ReadonlySet<Turn>): Place => {
  const turn: Turn = { keys: new Set(keys), ended: Effect.unsafeMakeLatch() }
  const ahead = [...others].filter((other) => keys.some((key) => other.keys.has(key)))
  own.add(turn)
  return {
    ready:
      ahead.length === 0 ? Effect.void : Fibers.stay(Effect.asVoid(Effect.forEach(ahead, ({ ended }) => ended.await))),
    leave: Effect.suspend(() => {
      own.delete(turn)
      return turn.ended.open
    })
  }
}

export class Exclusion {
  readonly #writes = new Set<Turn>()
  readonly #retries = new Set<Turn>()

  /** Lines a write up behind the retries of its keys. Writes do not wait for each other. */
  write(keys: ReadonlyArray<string>): Place {
    return lineUp(keys, this.#writes, this.#retries)
  }

  /**
   * Tries a removal again, and gives the keys that have failed. Keys that are being written go last, once those writes
   * have ended. Later writes wait for that, so they cannot postpone it for ever. `stillDue` gives the keys whose retries
   * no write has replaced by then.
   */
  retry(removal: Removal, stillDue: () => Iterable<string>): Effect.Effect<ReadonlyArray<string>> {
    const send = (keys: ReadonlyArray<string>) =>
      Effect.acquireUseRelease(
        Effect.sync(() => lineUp(keys, this.#retries, this.#writes)),
        ({ ready }) =>
          Effect.flatMap(ready, () => {
            const due = new Set(stillDue())
            return attempt({ ...removal, keys: keys.filter((key) => due.has(key)) })
          }),
        ({ leave }) => leave
      )
    return Effect.gen(this, function* () {
      const written = new Set([...this.#writes].flatMap(({ keys }) => [...keys]))
      const parts = [removal.keys.filter((key) => !written.has(key)), removal.keys.filter((key) => written.has(key))]
      const failures = yield* Effect.forEach(parts, send)
      return failures.flatMap((failure) => failure?.keys ?? [])
    })
  }
}
