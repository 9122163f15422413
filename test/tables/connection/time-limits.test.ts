/** The time limits that users get. The other files of this folder run with limits of their own. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Session from "../../../src/tables/connection/Session.ts"
import { defaults, withLimits } from "../../outbox/timeLimits.ts"

it("the time limits keep their values, on which programs and alarms rely", () => {
  expect(defaults).toEqual({
    query: 5000,
    statement: 4500,
    idleTransaction: 5000,
    startup: 1000,
    progress: 5000,
    stall: 500,
    cache: 500,
    localLease: 500,
    leasingPoll: 50,
    replica: 100,
    lag: 5000,
    check: 30_000,
    ownership: 15_000,
    audit: 15_000
  })
})

it.live("a query's transaction has the server's timeouts, in several statements or in one text", () =>
  Effect.gen(function* () {
    const { idleTransaction, statement } = defaults
    for (const isOneText of [false, true]) {
      const sent: Array<string> = []
      const run = (text: string) => {
        sent.push(text)
        return Effect.succeed([])
      }
      const session = Session.make(Effect.succeed({ run, abandon: () => "leave", ...(isOneText && { atOnce: run }) }))
      yield* withLimits({ idleTransaction, statement }, session("select"))
      expect(sent.join()).toMatch(/statement_timeout\W+4500\W.*idle_in_transaction_session_timeout\W+5000\W/)
    }
  })
)
