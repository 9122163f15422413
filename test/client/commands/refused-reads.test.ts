/** A command that fails without any I/O still takes a turn of the event loop, or a caller's loop would freeze the process. */
import { describe, expect, it, vi } from "@effect/vitest"
import { Effect, Logger, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import type { Fault } from "../../../src/core/model/GhostDBError.ts"
import * as EventLoop from "../../../src/core/runtime/EventLoop.ts"
import { clientOf } from "../../support/clients.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { inTime, takesTurn } from "../../support/inTime.ts"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

const reads: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  get: prices.get("a"),
  getSomes: prices.getSomes(["a", "b"]),
  getOrElse: prices.getOrElse("a", Effect.succeed(1)),
  getOrElseMany: prices.getOrElseMany(["a", "b"], () => Effect.succeed([]))
}
const plain = { "a plain get": GhostDB.get("a"), "a plain put": GhostDB.put("a", 1) }

const troubles: ReadonlyArray<readonly [string, Effect.Effect<never, Fault>, typeof reads]> = [
  ["hangs", Effect.never, reads],
  ["is dead", Effect.fail({ reason: "Refused", detail: "ECONNREFUSED" }), { ...reads, ...plain }]
]

for (const [trouble, outcome, calls] of troubles) {
  describe(`while the only node ${trouble}`, () => {
    for (const [name, call] of Object.entries(calls)) {
      it.effect(`${name} gives the event loop a turn each time`, () => {
        let isWell = true
        const transport = FakeTransport.layer((_, command) =>
          isWell ? Effect.succeed(FakeTransport.reply(command === "ping" ? "Pong!" : "CACHE_MISS")) : outcome
        )
        return Effect.gen(function* () {
          yield* prices.get("connect")
          isWell = false
          yield* inTime(Effect.result(call))
          // The clock stands still from here on, so a call can only end by being refused.
          for (let again = 0; again < 3; again++) expect((yield* takesTurn(Effect.result(call))).hadTurn).toBe(true)
        }).pipe(Effect.provide(clientOf([{ address: "node:7991" }], {}, transport)), Effect.provide(Logger.layer([])))
      })
    }
  })
}

describe("the later turn", () => {
  /** Whether a timer that was set earlier fires before the turn, if `prepare` has changed the globals. */
  const letsTimersRun = (prepare: () => void) =>
    new Promise<boolean>((resolve) => {
      let hasFired = false
      setTimeout(() => {
        hasFired = true
      })
      prepare()
      EventLoop.inLaterTurn(() => resolve(hasFired))
      vi.unstubAllGlobals()
      vi.useRealTimers()
    })

  it("comes in a runtime without setImmediate", async () =>
    expect(await letsTimersRun(() => vi.stubGlobal("setImmediate", undefined))).toBe(true))

  it("is not held up by fake timers", async () => expect(await letsTimersRun(() => vi.useFakeTimers())).toBe(true))
})
