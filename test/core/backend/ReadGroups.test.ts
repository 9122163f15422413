/** What makes a read group begin afresh, although its fiber has waited only for its near cache. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import * as ReadGroups from "../../../src/core/backend/ReadGroups.ts"

const since = Effect.withFiber((fiber) => Effect.succeed(ReadGroups.sinceOf(fiber)))
const write = Effect.withFiber((fiber) => ReadGroups.writing(fiber, Effect.void))
const failedWrite = Effect.withFiber((fiber) => Effect.ignore(ReadGroups.writing(fiber, Effect.fail("lost"))))
const inFork = (effect: Effect.Effect<unknown>) => Effect.flatMap(Effect.forkChild(effect), Fiber.join)

/** Whether the caller's group begins afresh if this happens during one of its reads. */
const restartsAfter = (event: Effect.Effect<unknown>) =>
  Effect.zipWith(
    Effect.tap(since, () => ReadGroups.readingInForks(event)),
    since,
    (before, after) => after! > before!
  )

it.effect.each([
  ["a fork that only reads", inFork(ReadGroups.run(since)), false],
  ["its write", write, true],
  ["its failed write", failedWrite, true],
  ["a fork's write", inFork(write), true],
  ["a fork's write, two groups further in", inFork(ReadGroups.run(ReadGroups.run(write))), true],
  ["a restart of all groups", Effect.sync(ReadGroups.restartAll), true]
] as const)("%s, twice", ([, event, restarts]) =>
  Effect.gen(function* () {
    expect([yield* restartsAfter(event), yield* restartsAfter(event)]).toEqual([restarts, restarts])
  }).pipe(ReadGroups.run)
)

it.effect("the end of any of its forks, also of one that began after its first read", () =>
  Effect.gen(function* () {
    const fork = Effect.tap(Effect.forkChild(Effect.never), () => since)
    const { first, last, middle } = yield* Effect.all({ first: fork, middle: fork, last: fork })
    for (const fiber of [middle, last, first])
      expect(yield* restartsAfter(Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))).toBe(true)
  }).pipe(ReadGroups.run)
)
