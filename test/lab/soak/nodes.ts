/**
 * The nodes of the soak test, in their own process: started and stopped by messages `[command, index]`. The argument
 * `tls` makes them use TLS, and `quirks` behave as the published servers.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Queue } from "effect"
import { NodeServer } from "effect-ghostdb"
import { serverTls } from "../../support/tls.ts"

const program = Effect.gen(function* () {
  const servers = yield* NodeServer.cluster({
    nodes: 5,
    emulateQuirks: process.argv[2] === "quirks",
    ...(process.argv[2] === "tls" ? { tls: serverTls } : {})
  })
  const messages = yield* Queue.unbounded<readonly ["start" | "stop", number]>()
  process.on("message", (message: readonly ["start" | "stop", number]) => Queue.offerUnsafe(messages, message))
  process.on("disconnect", () => process.exit(0))
  process.send?.(servers.map(({ address }) => address))
  return yield* Queue.take(messages).pipe(
    Effect.flatMap(([command, index]) => {
      const server = servers[index]
      return server === undefined ? Effect.void : command === "stop" ? server.stop : server.start()
    }),
    Effect.forever
  )
})

program.pipe(Effect.scoped, NodeRuntime.runMain)
