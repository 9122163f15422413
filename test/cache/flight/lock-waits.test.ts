/** What another process does while this one takes a key's lock, or waits for it. */
import { expect } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Schedule, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { counter, settle, valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { pass, test } from "../../support/logged.ts"
import { afterGet, busy, tapped } from "../../support/tapped.ts"
import { heldUp, start, within } from "../table-driven/scenes.ts"

const lock = { lease: "10 seconds", wait: "1 minute", poll: Schedule.spaced("1 second") } as const
const names = GhostDB.store("name", Schema.String, { ttl: "1 hour", staleFor: "1 hour", tags: ["tag"], lock })
const read = <E>(load: Effect.Effect<string, E>) => valueOrError(names.getOrElse("key", load))
const anotherProcess = Effect.map(
  Effect.flatMap(TestCluster, ({ client }) => client()),
  inProcess
)

/** A process whose reply to its read with this number is held until `gate` opens. */
const withLateReply = (late: number) =>
  Effect.gen(function* () {
    const gate = yield* Latch.make()
    let replies = 0
    const hold = afterGet((key) => (!key.includes("tag") && ++replies === late ? gate.await : Effect.void))
    return { gate, slow: inProcess(yield* tapped(hold)) }
  })

for (const [what, write] of Object.entries<Effect.Effect<unknown, unknown, GhostDB>>({
  "a delete": names.delete("key"),
  "the expiry of a tag": GhostDB.expireTags(["tag"]),
  "a value that is stale already": Effect.all([
    names.put("key", "stale"),
    GhostDB.expireTags(["tag"], { keepStale: true })
  ])
})) {
  test(`a process that gets the lock after ${what} loads, and its value is cached`, () =>
    Effect.gen(function* () {
      const other = yield* anotherProcess
      const holder = yield* heldUp((load) => other(read(Effect.flip(load))))
      const waiter = yield* start(read(Effect.succeed("new")))
      yield* Effect.all([other(write), holder.finish, pass(1000)])
      expect([yield* Fiber.join(waiter), yield* names.get("key")]).toEqual(["new", Option.some("new")])
    }))
}

test("a process that has found no lock still waits if another has taken it meanwhile", () =>
  Effect.gen(function* () {
    // The first read is the lookup, and the second is that of the lock.
    const { gate, slow } = yield* withLateReply(2)
    const second = yield* start(slow(read(Effect.succeed("needless"))))
    const { finish } = yield* heldUp(read)
    yield* Effect.all([gate.open, settle, finish, pass(1000)])
    expect(yield* Fiber.join(second)).toBe("old")
  }))

test("a process takes a value that is written while the holder hangs, and else the lock when its lease ends", () =>
  Effect.gen(function* () {
    const other = yield* anotherProcess
    yield* heldUp((load) => other(read(load)))
    const first = yield* start(read(Effect.succeed("needless")))
    yield* other(names.put("key", "written"))
    expect(yield* within(1000, Fiber.join(first))).toBe("written")
    yield* other(names.delete("key"))
    const second = Fiber.join(yield* start(read(Effect.succeed("new"))))
    expect([yield* within(8000, second), yield* within(1000, second)]).toEqual(["waits", "new"])
  }))

test("a process does not reload a value that another has just replaced by a failure", () =>
  Effect.gen(function* () {
    const failure = { schema: Schema.Number, ttl: "1 minute", replacesStale: true } as const
    const [source, { gate, slow }] = [yield* counter, yield* withLateReply(1)]
    const stale = Effect.andThen(names.getOrElse("key", Effect.flip(source.effect), { failure }), GhostDB.awaitIdle)
    yield* Effect.all([names.put("key", "stale"), pass(3_600_001)])
    const second = yield* start(slow(stale))
    yield* Effect.all([stale, gate.open, Fiber.join(second)])
    expect(source.state.runs).toBe(1)
  }))

test("a process whose lookup has failed does not wait for the lock, which may fail as slowly", () =>
  Effect.gen(function* () {
    const keys: Array<string> = []
    const here = inProcess(
      yield* tapped((command, key, send) => {
        if (command !== "get") return send
        keys.push(key)
        return busy
      })
    )
    expect(yield* here(read(Effect.succeed("new")))).toBe("new")
    expect(keys.filter((key) => !key.includes("tag"))).toEqual(["name:key"])
  }))

test("a caller who is interrupted while it takes the lock makes no other process wait", () =>
  Effect.gen(function* () {
    const db = yield* tapped((command, key, send) =>
      command === "add" && key.includes("lock:") ? Effect.andThen(send, Effect.never) : send
    )
    yield* Effect.andThen(
      Effect.flatMap(Effect.succeed(yield* start(inProcess(db)(read(Effect.never)))), (fiber) =>
        Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
      ),
      settle
    )
    expect(yield* within(1, read(Effect.succeed("new")))).toBe("new")
  }))
