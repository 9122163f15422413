/** Faults that a test plants in the package, to show that the judges notice them. */
import { Effect, Fiber } from "effect"
import { tenants } from "../../../../src/cache/context/Namespaces.ts"
import { perProcess } from "../../../../src/core/model/perProcess.ts"
import { Confirmations } from "../../../../src/pgcache/log/Confirmations.ts"
import { Catalog } from "../../../../src/pgcache/log/InspectedCatalog.ts"
import { Patience } from "../../../../src/pgcache/log/Patience.ts"
import { History } from "../../../../src/pgcache/memory/History.ts"
import { Memory } from "../../../../src/pgcache/memory/Memory.ts"
import { ReadersByTag } from "../../../../src/pgcache/memory/ReadersByTag.ts"
import { Admission } from "../../../../src/pgcache/read/Admission.ts"
import { CallerResources } from "../../../../src/pgcache/read/CallerResources.ts"
import { lookupPrefix } from "../../../../src/pgcache/read/DeferredLookups.ts"
import { LoadTiming, limits } from "../../../../src/pgcache/read/LoadTiming.ts"
import { Flight } from "../../../../src/pgcache/read/QueryFlight.ts"
import { Load } from "../../../../src/pgcache/read/QueryLoad.ts"
import { Services } from "../../../../src/pgcache/read/Services.ts"
import { Caller } from "../../../../src/pgcache/read/Sharing.ts"
import { Spy } from "../../../../src/pgcache/read/Spy.ts"
import { KeyLookup } from "../../../../src/tables/derive/KeyLookup.ts"
import { OpenTransaction } from "../../../../src/tables/driver/OpenTransaction.ts"
import { Recording } from "../../../../src/tables/observe/Recording.ts"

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

const senders = new WeakSet<object>()

/** Plants a fault for the fibers that have sent a key lookup. */
const afterLookups = <R>(planted: Effect.Effect<void, never, R>) =>
  Effect.andThen(
    replacing(
      KeyLookup.prototype,
      "run",
      (run) =>
        function (this: KeyLookup, ...parts) {
          senders.add(Object(Fiber.getCurrent()))
          return run.apply(this, parts)
        }
    ),
    planted
  )

const hasLookedUp = () => senders.has(Object(Fiber.getCurrent()))

/** The marker of the declared tables has only a backend and a time, and that of all definitions many hashes too. */
const mostWordsOfTables = 6

const trustingMarkers = (isTrusted: (words: number) => boolean) =>
  replacing(
    Catalog.prototype,
    "trusts",
    (trusts) =>
      function (this: Catalog, marker) {
        return isTrusted(marker.split(" ").length) || trusts.call(this, marker)
      }
  )

const departed = new WeakSet<object>()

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
  "a change flags no entry whose tag has a condition": {
    rule: "an old value",
    planted: replacing(
      ReadersByTag.prototype,
      "flag",
      (flag) =>
        function (this: ReadersByTag, plain) {
          flag.call(this, plain, () => false)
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
  "DDL on one table drops all entries": {
    rule: "a needless load",
    planted: replacing(
      Memory.prototype,
      "dropTable",
      () =>
        function (this: Memory, _table, position) {
          this.dropAll(position)
        }
    )
  },
  "nobody waits for a running load": {
    rule: "a load that is not shared",
    planted: Effect.andThen(
      replacing(Flight.prototype, "join", () => () => undefined),
      replacing(LoadTiming.prototype, "nextStart", () => (_, now) => now)
    )
  },
  "the calls of a burst are skipped": {
    rule: "a skipped burst",
    planted: replacing(Admission.prototype, "beginSkipped", () => () => () => {})
  },
  "a running load serves each caller": {
    rule: "an old value",
    planted: Effect.andThen(
      replacing(Flight.prototype, "join", () => () => []),
      replacing(Flight.prototype, "serves", () => () => true)
    )
  },
  "a load that has gone ahead uses unconfirmed hits": {
    rule: "an old value",
    planted: replacing(
      Load.prototype,
      "begin",
      (begin) =>
        function (this: Load, fiber, declared) {
          this.unconfirmedSince = undefined
          return begin.call(this, fiber, declared)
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
          return this.unconfirmedSince ?? this.asOf - 1
        }
    )
  },
  "a load ends with its first caller": {
    rule: "a load that ends with its first caller",
    planted: replacing(CallerResources.prototype, "storesAreHeldBy", () => () => false)
  },
  "a load outlives its first caller's services": {
    rule: "a fallback of a closed service",
    // Otherwise the key would keep the fallback from the callers with another connection.
    planted: Effect.andThen(
      replacing(Spy.prototype, "differenceTo", () => () => undefined),
      replacing(Services.prototype, "prefixOf", () => () => "")
    )
  },
  "callers take the first failure": {
    rule: "another caller's failure",
    planted: replacing(Caller.prototype, "mayTakeFailure", () => () => true)
  },
  "no load counts as hung": {
    rule: "a wait in vain",
    planted: replacing(LoadTiming.prototype, "patience", () => () => Infinity)
  },
  "callers wait for a load that is too old for them": {
    rule: "a wait in vain",
    planted: replacing(Flight.prototype, "join", () => () => [])
  },
  "no connection counts as silent": {
    rule: "a wait in vain",
    planted: Effect.andThen(
      replacing(Patience.prototype, "forReads", () => () => 600_000),
      replacing(Patience.prototype, "attempts", () => (send) => send())
    )
  },
  "each DDL marker of the declared tables passes for known": {
    rule: "a value from before DDL",
    planted: trustingMarkers((words) => words <= mostWordsOfTables)
  },
  "each DDL marker of all definitions passes for known": {
    rule: "a value from before DDL",
    planted: trustingMarkers((words) => words > mostWordsOfTables)
  },
  "no confirmation follows a key lookup": {
    rule: "an old value",
    planted: afterLookups(
      replacing(
        Confirmations.prototype,
        "after",
        (after) =>
          function (this: Confirmations, since) {
            return hasLookedUp() ? Effect.succeed(true) : after.call(this, since)
          }
      )
    )
  },
  "nobody asks whether the rows of a key lookup have changed": {
    rule: "an old value",
    planted: afterLookups(
      replacing(
        History.prototype,
        "isUnchangedSince",
        (isUnchanged) =>
          function (this: History, sequenceNumber, tags) {
            return hasLookedUp() || isUnchanged.call(this, sequenceNumber, tags)
          }
      )
    )
  },
  "the answer of a key lookup outlives its rows": {
    rule: "an old value",
    planted: replacing(
      Memory.prototype,
      "keep",
      (keep) =>
        function (this: Memory, key, content, tags, ...rest) {
          return keep.call(this, key, content, key.startsWith(lookupPrefix) ? [] : tags, ...rest)
        }
    )
  },
  "services are no part of a key": {
    rule: "another key's value",
    planted: replacing(Services.prototype, "prefixOf", () => () => "")
  },
  "the stores of an AsyncLocalStorage are no part of a key": {
    rule: "another key's value",
    planted: replacing(Spy.prototype, "watchStores", () => () => {})
  },
  "a query in runPromise does not find its load": {
    rule: "an old value",
    planted: replacing(
      perProcess("EnclosingLoads/carrier", (): { storage?: object } => ({})),
      "storage",
      () => ({ run: (_: unknown, f: () => unknown) => f(), getStore: () => undefined })
    )
  },
  "a load does not take on the statements of another's batch": {
    rule: "an old value",
    planted: replacing(Recording.prototype, "join", () => () => {})
  },
  "reads excuses the batch of another user": {
    rule: "a wrong answer",
    planted: replacing(Recording.prototype, "refuseBatch", () => () => {})
  },
  "a caller waits for its plan": {
    rule: "a wait in vain",
    planted: Effect.acquireRelease(
      Effect.sync(() => {
        const { longestDelay: value } = limits
        Object.defineProperty(limits, "longestDelay", { get: () => 3_600_000, set: () => {} })
        return value
      }),
      (value) => Effect.sync(() => Object.defineProperty(limits, "longestDelay", { value, writable: true }))
    ).pipe(Effect.asVoid)
  },
  "a load that has answered early ends with its caller": {
    rule: "a needless load",
    planted: Effect.andThen(
      replacing(
        Caller.prototype,
        "leave",
        (leave) =>
          function (this: typeof Caller.prototype) {
            departed.add(this)
            return leave.call(this)
          }
      ),
      replacing(
        Caller.prototype,
        "hasOwner",
        (hasOwner) =>
          function (this: typeof Caller.prototype) {
            return !departed.has(this) && hasOwner.call(this)
          }
      )
    )
  },
  "an entry outlasts the next time in its rows": {
    rule: "a wrong answer",
    planted: replacing(Load.prototype, "onTimes", () => () => {})
  },
  "no read knows of a plain transaction": {
    rule: "a value that crosses a transaction",
    planted: replacing(
      OpenTransaction.prototype,
      "open",
      () =>
        function (this: OpenTransaction) {
          return this
        }
    )
  },
  "an unmarked transaction has changed no table": {
    rule: "a value that crosses a transaction",
    planted: replacing(OpenTransaction.prototype, "mayHaveChanged", () => () => false)
  },
  "no namespace counts as lost": {
    rule: "a value without its namespace",
    planted: Effect.acquireRelease(
      Effect.sync(() => void Object.defineProperty(tenants, "exist", { get: () => false, set: () => {} })),
      () => Effect.sync(() => Object.defineProperty(tenants, "exist", { value: false, writable: true }))
    )
  },
  "no shared entry is accepted": {
    rule: "an unused shared entry",
    planted: replacing(History.prototype, "isSeenBy", () => () => false)
  }
}
