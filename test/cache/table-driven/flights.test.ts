/** Loads of one key that overlap with each other and with writes. The columns are the ways to read. */
import { describe } from "@effect/vitest"
import { Effect, Fiber, Latch, Option } from "effect"
import { GhostDB, type GhostDBService, TestCluster } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { pass } from "../../support/logged.ts"
import { busy, tapped } from "../../support/tapped.ts"
import { ofTenant } from "../../support/wrappers.ts"
import { type Options, type Reader, readers } from "./readers.ts"
import { elsewhere, heldUp, oneNode, start, within } from "./scenes.ts"
import { table } from "./table.ts"

const rule = table(readers, oneNode)

/** The other ways that store are built on these. Only the first two share their loads. */
const sharing = ["getOrElse", "getOrElseMany"] as const
const loading = [...sharing, "Resolver.cached"] as const
const storing = [...loading, "refresh"] as const

const hour = 3_600_000
const listed: Options = { tags: ["user:1"] }
const expireTag = GhostDB.expireTags(["user:1"])

describe("on servers without fences, where only the client keeps a load from undoing its write", () => {
  const rule = table(readers, TestCluster.layer({ nodes: 1, emulateQuirks: true }))

  const writes = ({ key, store }: Reader): ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> => [
    store.put(key, "new"),
    store.refresh(key, Effect.succeed("new")),
    store.delete(key),
    GhostDB.flush
  ]

  const except = [
    { ways: ["refresh"] as const, gives: [null, null, null, null], because: "either of two writes may be the newer" }
  ]

  for (const [what, options] of Object.entries<Options>({
    "a load": {},
    "a load in the background": { timeout: { hard: "1 second" } },
    "a reload": { staleFor: "1 hour" },
    "a load whose lock has met an outage": { lock: true }
  })) {
    const ways = what === "a load" ? storing : sharing
    rule(`${what} stores nothing after a write`, { ways, gives: ["new", "new", null, null], except }, (way) =>
      Effect.gen(function* () {
        const reader = yield* way(options)
        const here = inProcess(yield* tapped((_, key, send) => (key.includes("lock:") ? busy : send)))
        return yield* Effect.forEach(writes(reader), (write) =>
          Effect.gen(function* () {
            yield* Effect.all([reader.store.put(reader.key, "earlier"), pass(hour + 1)])
            const { finish } = yield* heldUp(reader.read)
            return yield* Effect.andThen(Effect.all([write, finish, GhostDB.awaitIdle]), reader.cached)
          }).pipe(here)
        )
      })
    )
  }

  rule(
    "that holds for a refresh of the same entry through a wrapper",
    { ways: sharing, gives: ["new", "new", "new"] },
    (way) =>
      Effect.gen(function* () {
        const [{ cached, key, read, store }, db] = [yield* way(), yield* GhostDB]
        const tenant = ofTenant(db, "a")
        // This wrapper leaves the entry where it is, although its reads reach another key too.
        const switched: GhostDBService = { ...db, get: (key) => Effect.andThen(db.get("switch"), db.get(key)) }
        const pairs = [
          [tenant, tenant],
          [db, switched],
          [switched, db]
        ] as const
        return yield* Effect.forEach(pairs, ([loader, writer]) =>
          Effect.gen(function* () {
            const { finish } = yield* Effect.andThen(GhostDB.flush, inProcess(loader)(heldUp(read)))
            yield* Effect.all([inProcess(writer)(store.refresh(key, Effect.succeed("new"))), finish])
            return yield* inProcess(loader)(cached)
          })
        )
      })
  )

  rule("that holds for each of three loads, whichever has ended before", { ways: storing, gives: [] }, (way) =>
    Effect.gen(function* () {
      // Stores of different versions share no load.
      const all = yield* Effect.forEach([1, 2, 3], (version) => way({ version }))
      const undone: Array<string> = []
      for (const [first, { key, store }] of all.entries()) {
        yield* GhostDB.flush
        const loads = yield* Effect.forEach(all, ({ read }) => heldUp(read))
        yield* Effect.all([loads[first]!.finish, store.delete(key), ...loads.map(({ finish }) => finish)])
        if (Option.isSome(yield* GhostDB.get("name:1"))) undone.push(`after load ${first + 1}`)
      }
      return undone
    })
  )
})

rule(
  "of a batch that replaces old entries, just the key that another process has written is not stored",
  { ways: loading, gives: ["new old old", "old new old", "old old new"] },
  (way) =>
    Effect.gen(function* () {
      const [{ readAll, store }, keys] = [yield* way(listed), ["1", "2", "3"]]
      return yield* Effect.forEach(keys, (written) =>
        Effect.gen(function* () {
          // A hit brings no fence, so the load has to take one for each key.
          yield* Effect.all([store.putMany(keys.map((key) => [key, "earlier"])), expireTag])
          const { finish } = yield* heldUp((row) => readAll({ 1: row, 2: row, 3: row }))
          yield* Effect.all([settle, elsewhere(store.put(written, "new")), finish])
          return [...(yield* store.getSomes(keys)).values()].join(" ")
        })
      )
    })
)

rule(
  "that holds if only some keys of the batch have old entries",
  { ways: loading, gives: ["new old", "old new"] },
  (way) =>
    Effect.gen(function* () {
      const [{ readAll, store }, keys] = [yield* way(listed), ["1", "2"]]
      return yield* Effect.forEach(keys, (written) =>
        Effect.gen(function* () {
          yield* Effect.all([store.delete("1"), store.put("2", "earlier"), expireTag])
          const { finish } = yield* heldUp((row) => readAll({ 1: row, 2: row }))
          yield* Effect.all([settle, elsewhere(store.put(written, "new")), finish])
          return [...(yield* store.getSomes(keys)).values()].join(" ")
        })
      )
    })
)

describe("a second caller, whose lookup has missed", () => {
  // The first caller's load has come this far when the second caller gets its reply. A whole load can overtake only a
  // batch, which waits for several nodes, since one node answers in order.
  for (const step of ["loading", "storing", "stored", "ended"] as const) {
    rule(
      `does not load if another load is ${step} by then`,
      { ways: step === "ended" ? ["getOrElseMany"] : sharing, gives: "first" },
      (way) =>
        Effect.gen(function* () {
          const { read } = yield* way()
          const [reply, gate] = [yield* Latch.make(), yield* Latch.make()]
          const at = (reached: typeof step) => (reached === step ? gate.await : Effect.void)
          let gets = 0
          const db = yield* tapped((command, _, send) => {
            if (command === "put")
              return Effect.andThen(
                at("storing"),
                Effect.tap(send, () => at("stored"))
              )
            return command === "get" && ++gets === 1 ? Effect.tap(send, () => reply.await) : send
          })
          const second = yield* start(inProcess(db)(read("second")))
          yield* start(inProcess(db)(read(Effect.as(at("loading"), "first"))))
          return yield* Effect.andThen(Effect.all([reply.open, settle, gate.open]), Fiber.join(second))
        })
    )
  }
})

describe("an earlier load does not replace the entry of a later one", () => {
  rule("if its tag was expired in between", { ways: sharing, gives: ["new", "new"] }, (way) =>
    Effect.gen(function* () {
      const { cached, read } = yield* way(listed)
      const { finish } = yield* heldUp(read)
      return [yield* Effect.andThen(expireTag, read("new")), yield* Effect.andThen(finish, cached)]
    })
  )

  /** Starts a reload just before the stale value ends, and lets it outlast its callers' patience. */
  const lateReload = ({ fill, read }: Reader) =>
    Effect.andThen(
      Effect.all([fill("stale"), pass(2 * hour - 1)]),
      Effect.tap(heldUp(read), () => pass(5000))
    )

  rule("if it is a reload that has outlasted the stale value", { ways: sharing, gives: ["new", "new"] }, (way) =>
    Effect.gen(function* () {
      const reader = yield* way({ staleFor: "1 hour" })
      const { finish } = yield* lateReload(reader)
      return [yield* reader.read("new"), yield* Effect.andThen(Effect.all([finish, settle]), reader.cached)]
    })
  )

  rule("but another tenant's load or refresh leaves such a reload alone", { ways: sharing, gives: "old" }, (way) =>
    Effect.gen(function* () {
      const [reader, db] = [yield* way({ staleFor: "1 hour" }), yield* GhostDB]
      const [ofA, ofB] = [inProcess(ofTenant(db, "a")), inProcess(ofTenant(db, "b"))]
      const { finish } = yield* ofA(lateReload(reader))
      yield* ofB(Effect.all([reader.read("of b"), reader.store.refresh(reader.key, Effect.succeed("of b"))]))
      return yield* Effect.andThen(Effect.all([finish, settle]), ofA(reader.cached))
    })
  )
})

rule("with timeout.soft, a batch waits for the reload of each key", { ways: sharing, gives: "new,new" }, (way) =>
  Effect.gen(function* () {
    const { readAll } = yield* way({ staleFor: "1 hour", timeout: { soft: "1 second" } })
    yield* Effect.all([readAll({ 1: "stale", 2: "stale" }), pass(hour + 1)])
    for (const key of [1, 2]) yield* start(readAll({ [key]: Effect.delay(Effect.succeed("new"), 100 * key) }))
    const batch = yield* start(readAll({ 1: "needless", 2: "needless" }))
    return yield* Effect.andThen(Effect.all([pass(100), pass(100)]), Fiber.join(batch))
  })
)

describe("a load whose lock meets an outage does not wait for its put, which arrives and holds up no later write", () => {
  // The first read is the lookup.
  for (const [when, failing] of Object.entries({ "when it reads the lock": 2, "when it reads the entry again": 3 })) {
    rule(when, { ways: sharing, gives: ["Ann", "Ann", "REMOVED"] }, (way) =>
      Effect.gen(function* () {
        const [{ cached, key, read, store }, puts] = [yield* way({ lock: true }), yield* Latch.make()]
        let gets = 0
        const here = inProcess(
          yield* tapped((command, _, send) => {
            if (command === "put") return puts.whenOpen(send)
            return command === "get" && ++gets === failing ? busy : send
          })
        )
        return [
          yield* within(1, here(read("Ann"))),
          yield* Effect.andThen(Effect.all([puts.open, settle]), cached),
          yield* within(1, here(store.delete(key)))
        ]
      })
    )
  }
})
