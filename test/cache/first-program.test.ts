/** What a program gets that gives `GhostDB.store` no option but `ttl`, on real servers. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { block } from "../support/blocked.ts"
import { inProcess } from "../support/clusters.ts"
import { type Linked, servers } from "../support/linked.ts"
import { recorder } from "../support/recorder.ts"
import { poll } from "../support/until.ts"

const ttl = "1 hour"
const names = GhostDB.store("name", Schema.String, { ttl })
const pages = GhostDB.store("page", Schema.String, { ttl })
const name = (id: string, row: string) => names.getOrElse(id, Effect.as(GhostDB.dependsOn([`user:${id}`]), row))

/** With these options, only the store's own timeout can end a wait. */
const patient = { attemptTimeout: "1 hour", deadline: "1 hour" } as const

for (const [server, start, isSkipped] of servers) {
  describe.skipIf(isSkipped)(`on ${server}`, () => {
    const test = (
      title: string,
      options: Parameters<typeof start>[0],
      body: (at: Linked) => Effect.Effect<void, unknown, GhostDB>
    ) =>
      it.live(title, () =>
        Effect.gen(function* () {
          const at = yield* start(options)
          for (const client of [at.linked, at.direct]) yield* poll(client.ping, (live) => live.length > 0)
          yield* inProcess(at.linked)(body(at))
        }).pipe(Effect.provide(recorder().layer))
      )

    test("after a deploy has changed the schema, each version reads its own value, and one delete ends both", {}, () =>
      Effect.gen(function* () {
        const next = GhostDB.store("name", Schema.Struct({ first: Schema.String }), { ttl })
        const both = (row: string) => Effect.all([name("1", row), next.getOrElse("1", Effect.succeed({ first: row }))])
        expect(yield* both("Ann")).toEqual(["Ann", { first: "Ann" }])
        expect(yield* both("Bea")).toEqual(["Ann", { first: "Ann" }])
        yield* names.delete("1")
        expect(yield* both("Bea")).toEqual(["Bea", { first: "Bea" }])
      })
    )

    test("a page ends with the tag of a row that it has read", {}, ({ direct }) =>
      Effect.gen(function* () {
        const page = (row: string) => pages.getOrElse("home", pages.getOrElse("card", name("1", row)))
        expect([yield* page("Ann"), yield* page("Bea")]).toEqual(["Ann", "Ann"])
        yield* inProcess(direct)(GhostDB.expireTags(["user:1"]))
        expect(yield* page("Bea")).toBe("Bea")
      })
    )

    test("tenants have their own entries and tags", {}, () =>
      Effect.gen(function* () {
        const both = (row: string) =>
          Effect.forEach(["a", "b"], (tenant) => GhostDB.withNamespace(name("1", tenant + row), tenant), {
            concurrency: 2
          })
        expect(yield* both("1")).toEqual(["a1", "b1"])
        yield* GhostDB.withNamespace(GhostDB.expireTags(["user:1"]), "a")
        expect(yield* both("2")).toEqual(["a2", "b1"])
      })
    )

    for (const failOpen of [false, true]) {
      test(
        `invalidations that meet an outage are sent after it, with failOpen: ${failOpen}`,
        { failOpen, attemptTimeout: "200 millis", deadline: "400 millis" },
        ({ direct, link }) =>
          Effect.gen(function* () {
            const rows = (row: string) => inProcess(direct)(Effect.forEach(["1", "2", "3"], (id) => name(id, row)))
            yield* rows("old")
            yield* link.freeze
            // The client gives its connection up first, so that no invalidation lies in the link.
            for (let read = 0; read < 3; read++) yield* Effect.exit(GhostDB.get("other"))
            const calls: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
              names.delete("1"),
              GhostDB.expireTags(["user:2"]),
              names.put("3", "new")
            ]
            for (const call of calls) expect((yield* Effect.exit(call))._tag).toBe(failOpen ? "Success" : "Failure")
            expect(yield* rows("new")).toEqual(["old", "old", "old"])
            yield* link.thaw
            yield* GhostDB.awaitIdle
            expect(yield* rows("new")).toEqual(["new", "new", "new"])
          })
      )
    }

    test("reads go on without a silent server, while a delete waits for it", patient, ({ link }) =>
      Effect.gen(function* () {
        yield* Effect.all([name("1", "cached"), name("2", "cached")])
        yield* link.freeze
        const removal = yield* Effect.forkChild(names.delete("2"))
        // At half a second each, these reads would outlast the test.
        for (let read = 0; read < 500; read++) expect(yield* name("1", "loaded")).toBe("loaded")
        expect(yield* names.get("1")).toEqual(Option.none())
        expect((yield* names.getSomes(["1", "3"])).size).toBe(0)
        yield* link.thaw
        expect(yield* Fiber.join(removal)).toBe("REMOVED")
        yield* poll(name("1", "loaded"), (value) => value === "cached")
      })
    )

    test("a load does not wait for a server that falls silent while it runs", patient, ({ link }) =>
      Effect.gen(function* () {
        expect(yield* names.getOrElse("1", Effect.as(link.freeze, "Ann"))).toBe("Ann")
      })
    )

    test("a batch under locks does not wait for a silent server", patient, ({ link }) =>
      Effect.gen(function* () {
        yield* link.freeze
        const values = yield* names.getOrElseMany(["1", "2"], () => Effect.succeed({ 1: "Ann", 2: "Bea" }), {
          lock: true
        })
        expect([...values.values()]).toEqual(["Ann", "Bea"])
      })
    )

    test("a blocked event loop does not make a read time out", patient, ({ link }) =>
      Effect.gen(function* () {
        yield* Effect.andThen(name("1", "cached"), link.freeze)
        const read = yield* Effect.forkChild(name("1", "loaded"))
        yield* Effect.sleep(10)
        block(800)
        yield* Effect.andThen(Effect.sleep(10), link.thaw)
        expect(yield* Fiber.join(read)).toBe("cached")
      })
    )

    test("a large value that arrives slowly is waited for", patient, ({ link }) =>
      Effect.gen(function* () {
        yield* Effect.andThen(names.put("1", "x".repeat(2_000_000)), link.freeze)
        const slowly = Effect.forever(Effect.delay(link.trickle(70_000), 30))
        expect((yield* Effect.raceFirst(name("1", "loaded"), slowly)).length).toBe(2_000_000)
      })
    )
  })
}
