/** Faults that a test plants in the package, to show that the judges notice them. */
import { Effect } from "effect"
import { Confirmations } from "../../../../src/pgcache/log/Confirmations.ts"
import { History } from "../../../../src/pgcache/memory/History.ts"
import { Memory } from "../../../../src/pgcache/memory/Memory.ts"
import { Flight } from "../../../../src/pgcache/read/Flight.ts"
import { Load } from "../../../../src/pgcache/read/Load.ts"

/** Replaces a method until the scope closes. */
const replacing = <A extends object, Name extends keyof A>(
  prototype: A,
  name: Name,
  by: (original: A[Name]) => A[Name]
) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const original = prototype[name]
      prototype[name] = by(original)
      return original
    }),
    (original) =>
      Effect.sync(() => {
        prototype[name] = original
      })
  ).pipe(Effect.asVoid)

/** Each fault has the rule by which it must be found. */
export const faults = {
  "a read takes a confirmation from just before it began": {
    rule: "an old value",
    planted: replacing(
      Confirmations.prototype,
      "after",
      (after) =>
        function (this: Confirmations, since) {
          return after.call(this, this.count === 0 ? since : since - 20)
        }
    )
  },
  "a load is stored although a note has overtaken it": {
    rule: "an old value",
    planted: replacing(History.prototype, "isUnchangedSince", () => () => true)
  },
  "entries outlive notes that may be missing": {
    rule: "an old value",
    planted: replacing(
      Memory.prototype,
      "dropAll",
      () =>
        function (this: Memory, position) {
          this.history.restart(position)
        }
    )
  },
  "a load does not inherit the rows of an inner query": {
    rule: "an old value",
    planted: replacing(Load.prototype, "inherit", () => () => {})
  },
  "each shared entry is accepted": {
    rule: "an old value",
    planted: replacing(History.prototype, "isSeenBy", () => () => true)
  },
  "each note drops all entries": {
    rule: "a needless load",
    planted: replacing(
      Memory.prototype,
      "expire",
      () =>
        function (this: Memory, _tag, _xids, position) {
          this.dropAll(position)
        }
    )
  },
  "nobody waits for a running load": {
    rule: "a load that is not shared",
    planted: replacing(Flight.prototype, "await", () => () => Effect.succeed(false))
  },
  "no shared entry is accepted": {
    rule: "an unused shared entry",
    planted: replacing(History.prototype, "isSeenBy", () => () => false)
  }
}
