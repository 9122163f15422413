/** Faults that a test plants in the package, to show that the judges notice them. */
import { Effect } from "effect"
import { Confirmations } from "../../../../src/pgcache/log/Confirmations.ts"
import { Patience } from "../../../../src/pgcache/log/Patience.ts"
import { History } from "../../../../src/pgcache/memory/History.ts"
import { Memory } from "../../../../src/pgcache/memory/Memory.ts"
import { Flight } from "../../../../src/pgcache/read/Flight.ts"
import { Habits } from "../../../../src/pgcache/read/Habits.ts"
import { Load } from "../../../../src/pgcache/read/Load.ts"
import { Caller } from "../../../../src/pgcache/read/Sharing.ts"
import { Spy } from "../../../../src/pgcache/read/Spy.ts"
import { Surroundings } from "../../../../src/pgcache/read/Surroundings.ts"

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
    planted: Effect.andThen(
      replacing(Flight.prototype, "claim", () => () => undefined),
      replacing(Habits.prototype, "nextStart", () => (_, now) => now)
    )
  },
  "a running load serves each caller": {
    rule: "an old value",
    planted: Effect.andThen(
      replacing(Flight.prototype, "claim", () => () => []),
      replacing(Flight.prototype, "serves", () => () => true)
    )
  },
  "a load that has gone ahead uses unconfirmed hits": {
    rule: "an old value",
    planted: replacing(
      Load.prototype,
      "run",
      (run) =>
        function (this: Load, rowsOf, effect, flights) {
          this.aheadOf = undefined
          return run.bind(this)(rowsOf, effect, flights)
        }
    )
  },
  "a query inside a load reads as of that load's start": {
    rule: "an old value",
    planted: replacing(
      Load.prototype,
      "sinceOfInner",
      () =>
        function (this: Load) {
          return this.aheadOf ?? this.asOf - 1
        }
    )
  },
  "a load ends with its first caller": {
    rule: "a load that ends with its first caller",
    planted: replacing(Surroundings.prototype, "storesAreHeldBy", () => () => false)
  },
  "a load outlives its first caller's services": {
    rule: "a fallback of a closed service",
    planted: replacing(Spy.prototype, "differenceTo", () => () => undefined)
  },
  "callers take the first failure": {
    rule: "another caller's failure",
    planted: replacing(Caller.prototype, "mayTakeFailure", () => () => true)
  },
  "no load counts as hung": {
    rule: "a wait in vain",
    planted: replacing(Habits.prototype, "patience", () => () => Infinity)
  },
  "callers wait for a load that is too old for them": {
    rule: "a wait in vain",
    planted: replacing(Flight.prototype, "claim", () => () => [])
  },
  "no connection counts as silent": {
    rule: "a wait in vain",
    planted: Effect.andThen(
      replacing(Patience.prototype, "forReads", () => () => 600_000),
      replacing(Patience.prototype, "attempts", () => (send) => send())
    )
  },
  "no shared entry is accepted": {
    rule: "an unused shared entry",
    planted: replacing(History.prototype, "isSeenBy", () => () => false)
  }
}
