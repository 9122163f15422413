/** Which reads a confirmation serves, when replies are late, refused or lost. The test plays the channel. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import type { Confirm, Timed } from "../../src/core/backend/Channel.ts"
import * as Service from "../../src/core/backend/Service.ts"
import * as NearConfirmations from "../../src/near/NearConfirmations.ts"
import { start, within } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import { recorder } from "../support/recorder.ts"
import { makeServer } from "./processes.ts"

const beforeFirstMessage = Effect.gen(function* () {
  const { db } = yield* (yield* makeServer()).connect()
  const rounds: Array<Parameters<Confirm>> = []
  const confirmations = yield* NearConfirmations.make(Service.backendOf(db).context, (...round) => rounds.push(round))
  const step = (run: () => void) => Effect.andThen(Effect.sync(run), settle)
  const receive = (message: Timed) => step(() => confirmations.receive(message))
  const confirmed = Effect.withFiber((caller) => confirmations.confirm(caller, undefined))
  /** Whether memory may answer, for each read that has been started. */
  const reads: Array<boolean | "waits"> = []
  const read = (wait = confirmed) =>
    Effect.suspend(() => {
      const at = reads.push("waits") - 1
      return start(Effect.map(wait, (result) => reads.splice(at, 1, result)))
    })
  return {
    confirmations,
    read,
    reads,
    receive,
    rounds,
    step,
    /** Sends a round for which no read waits yet, and gives that wait. */
    ahead: Effect.tap(
      Effect.withFiber((caller) => Effect.succeed(Effect.suspend(confirmations.ahead(caller, undefined)!))),
      () => settle
    ),
    answer: (at: number) => Effect.suspend(() => receive({ _tag: "Keys", keys: [], confirms: rounds[at]![0] })),
    refuse: (at: number, reason?: string) => step(() => rounds[at]![1](reason))
  }
})

const listening = Effect.tap(beforeFirstMessage, ({ receive }) => receive({ _tag: "Keys", keys: [] }))

it.effect("no read waits for a channel before its first message, or after its end", () =>
  Effect.gen(function* () {
    const { confirmations, read, reads, receive, rounds, step } = yield* beforeFirstMessage
    yield* Effect.all([read(), receive({ _tag: "Keys", keys: [] }), read()])
    expect(reads).toEqual([false, "waits"])
    yield* Effect.all([step(confirmations.end), read()])
    expect([reads, rounds.length]).toEqual([[false, false, false], 1])
  })
)

it.effect("no read waits for a round that the channel may have lost, and the next read gets a new one", () =>
  Effect.gen(function* () {
    const { ahead, answer, read, reads, receive } = yield* listening
    const wait = yield* ahead
    yield* Effect.all([read(), receive({ _tag: "All" })])
    expect(reads).toEqual([false])
    yield* Effect.all([read(wait), answer(2)])
    expect(reads).toEqual([false, true])
  })
)

it.effect("a refusal ends only the reads of its round, and the next round leaves at once", () =>
  Effect.gen(function* () {
    const { answer, read, reads, refuse } = yield* listening
    yield* Effect.all([read(), read(), refuse(0)])
    expect(reads).toEqual([false, "waits"])
    yield* answer(1)
    expect(reads).toEqual([false, true])
  })
)

it.effect("a read waits for the round that it has sent ahead, and sends no second one", () =>
  Effect.gen(function* () {
    const { ahead, answer, read, reads, rounds } = yield* listening
    yield* Effect.flatMap(ahead, read)
    expect(reads).toEqual(["waits"])
    yield* answer(0)
    expect([reads, rounds.length]).toEqual([[true], 1])
  })
)

it.effect("a late reply to an earlier round takes no confirmation back", () =>
  Effect.gen(function* () {
    const { ahead, answer, read, reads } = yield* listening
    const [, wait] = yield* Effect.all([ahead, ahead, answer(1), answer(0)])
    yield* read(wait)
    expect(reads).toEqual([true])
  })
)

it.effect("a read does not wait for a confirmation that has come just before its wait", () =>
  Effect.gen(function* () {
    const { answer, confirmations, read, reads } = yield* listening
    const wait = yield* Effect.withFiber((caller) => Effect.succeed(confirmations.ahead(caller, undefined)!()))
    yield* Effect.all([settle, answer(0), read(wait)])
    expect(reads).toEqual([true])
  })
)

it.effect("a patient read is not held behind a round that its reader has given up", () =>
  Effect.gen(function* () {
    const { answer, confirmations, read, reads } = yield* listening
    const patient = Effect.withFiber((caller) => confirmations.confirm(caller, 60_000))
    yield* Effect.all([read(), read(patient), within(600, Effect.void), answer(1)])
    expect(reads).toEqual([false, true])
  }).pipe(Effect.provide(recorder().layer))
)

it.effect("a confirmation that has come in time does not make the channel count as silent later", () =>
  Effect.gen(function* () {
    const { answer, read, reads } = yield* listening
    yield* Effect.all([read(), answer(0), within(600, Effect.void), read()])
    expect(reads).toEqual([true, "waits"])
  })
)

it.effect("the log blames no lost round on a reason that a confirmation has disproved", () => {
  const { layer, lines } = recorder()
  return Effect.gen(function* () {
    const { ahead, answer, read, reads, receive, refuse } = yield* listening
    yield* Effect.all([ahead, refuse(0, "an old node"), read(), answer(1), read(), receive({ _tag: "All" })])
    expect([reads, lines]).toEqual([[true, false], []])
  }).pipe(Effect.provide(layer))
})

it.effect("no read waits for a silent channel again only because it has refused a probe", () =>
  Effect.gen(function* () {
    const { read, reads, refuse } = yield* listening
    yield* Effect.all([read(), within(600, Effect.void), refuse(1), read()])
    expect(reads).toEqual([false, false])
  }).pipe(Effect.provide(recorder().layer))
)

it.effect("a read stays behind the round that another read waits for, when an earlier one is answered", () =>
  Effect.gen(function* () {
    const { ahead, answer, read, rounds } = yield* listening
    yield* Effect.all([ahead, read(), read(), answer(0)])
    expect(rounds).toHaveLength(2)
  })
)

it.effect.each([
  ["share a round once rounds are quick again", "answered", 1],
  ["share a round after a slow one that was refused", "refused", 1],
  ["do not wait for each other while rounds are slow, whatever else is answered", "overtaken", 2]
] as const)("two reads %s", ([, past, sent]) =>
  Effect.gen(function* () {
    const { ahead, answer, read, refuse, rounds } = yield* listening
    const slowly = within(300, Effect.void)
    const steps: ReadonlyArray<Effect.Effect<unknown>> = {
      answered: [ahead, slowly, answer(0), ahead, answer(1)],
      refused: [ahead, slowly, refuse(0), ahead, answer(1)],
      overtaken: [ahead, refuse(0), ahead, answer(0), slowly, answer(1)]
    }[past]
    yield* Effect.all([...steps, read(), read()])
    expect(rounds).toHaveLength(2 + sent)
  })
)
