/** The package beside versions of Effect whose private members have changed. */
import { Context, Effect, Option, Schema } from "effect"
import { HttpServerRequest } from "effect/http"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { describe, expect, it } from "vitest"
import * as EffectInternals from "../../../src/core/runtime/EffectInternals.ts"
import * as InternalsCheck from "../../../src/core/runtime/InternalsCheck.ts"
import { sqlClient } from "../../support/privateMembers.ts"
import { runChanged } from "../../support/renamed.ts"

const stack = { "._stack": "._frames" }
const waiters = { ".resumes": ".waiters" }
const key = { "sql/CurrentTransactionService": "sql/Innermost" }

describe.concurrent("no resolver hangs, and no rolled-back value is served", () => {
  it.each([
    ["with the installed Effect, which lacks nothing", {}, []],
    ["without the stack of a fiber", stack, [/_stack of a fiber, so a resolver/]],
    ["without the resumes of a Deferred", waiters, [/resumes of a Deferred, so reads/]],
    ["if transactions have another key", key, [/CurrentTransactionService, so stores search/]]
  ])("%s", async (_, changes, warnings) => {
    const { missing, runs, untracked } = await runChanged("private-members", changes)
    const run = { results: ["drinks/tea", "drinks", "drinks/tea"], afterRollback: ["committed", "committed"] }
    expect(runs).toEqual([run, run])
    expect(untracked).toBe(2)
    expect(missing).toEqual(warnings.map((warning) => expect.stringMatching(warning)))
    for (const warning of missing) {
      expect(warning).toContain("Use Effect 4.2.3 or later. If you do, upgrade effect-ghostdb, or go back")
    }
  })
})

it("a callback after a commit stores nothing while it is in the transaction of another client", () =>
  Effect.gen(function* () {
    yield* Effect.promise(InternalsCheck.finished)
    const rows = GhostDB.forSchema(Schema.String, { prefix: "row:" })
    const [outer, inner] = [yield* sqlClient, yield* sqlClient]
    const loaded: Array<string> = []
    const load = Effect.map(Effect.orDie(rows.getOrElse("ada", Effect.succeed("uncommitted"))), (row) => {
      loaded.push(row)
    })
    yield* outer.withTransaction(inner.withTransaction(inner.afterCommit(load)))
    expect([loaded, yield* rows.get("ada")]).toEqual([["uncommitted"], Option.none()])
  }).pipe(Effect.provide(GhostDBTest), Effect.runPromise))

it("tells when a fiber starts and ends, until the watch is stopped", () => {
  expect(Effect.runSync(Effect.sync(EffectInternals.showsRunningFiber))).toBe(true)
  const switches: Array<ReadonlyArray<number | undefined>> = []
  const stop = EffectInternals.watchRunningFiber((fiber, previous) => switches.push([previous?.id, fiber?.id]))
  const { id } = Effect.runFork(Effect.sync(() => {}))
  stop()
  Effect.runFork(Effect.sync(() => {}))
  expect(switches).toEqual([
    [undefined, id],
    [id, undefined]
  ])
})

it("tells that a response has begun by its socket, if the request does not show the response", () => {
  const socket = { bytesWritten: 7 }
  const context = Context.makeUnsafe(new Map([[HttpServerRequest.HttpServerRequest.key, { source: { socket } }]]))
  const hasResponded = EffectInternals.watchResponse(context)
  expect(hasResponded?.()).toBe(false)
  socket.bytesWritten++
  expect(hasResponded?.()).toBe(true)
})
