/** The check for leaked sockets would pass in silence if Node.js no longer published them, or if a server hid them. */
import { once } from "node:events"
import { connect } from "node:net"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { until } from "../support/until.ts"
import { isInstalled } from "./programs.ts"
import { freePort, start } from "./servers.ts"
import * as Sockets from "./sockets.ts"

it.live.skipIf(!isInstalled)("a socket that outlives its server's scope is reported, and then the server ends", () =>
  Effect.gen(function* () {
    const leaks = Sockets.watch(() => "this test")
    const port = yield* freePort
    const leak = Effect.promise(() => once(connect(port, "127.0.0.1"), "connect"))
    const { child } = yield* Effect.scoped(Effect.tap(start(port), () => leak))
    expect(child.killed).toBe(false)
    expect(yield* Effect.promise(() => leaks(0))).toEqual([`to port ${port}, opened during this test`])
    yield* until("the server has ended", () => child.signalCode !== null)
  })
)
