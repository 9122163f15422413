/** Runs the contract of the service on real servers, which the embedded ones must also fulfil. */

import { Clock, Effect, Layer } from "effect"
import { Client, SocketTransport } from "effect-ghostdb"
import { storeContract } from "../../cache/store/store.contract.ts"
import { contract } from "../../client/service.contract.ts"
import * as TestClock from "../../support/TestClock.ts"
import * as RealCluster from "./RealCluster.ts"

for (const { dialect, server } of RealCluster.servers) {
  const size = 3
  const layer = RealCluster.make(server, size).pipe(
    // The servers start in real time, whatever clock the test uses.
    Effect.provideService(Clock.Clock, Clock.Clock.defaultValue()),
    Effect.map((nodes) => Client.layer({ nodes: nodes.map(({ address }) => address) })),
    Layer.unwrap,
    Layer.provide(SocketTransport.layer)
  )
  contract(server === "own" ? "the package's own nodes" : `real ${dialect} servers`, {
    layer,
    dialect,
    size,
    servers: "real"
  })
  // A tag's first version gets its time from the node, so the test's clock must not be decades behind the node's.
  const today = Effect.suspend(() => TestClock.setTime(Date.now()))
  storeContract(
    `real servers: ${server}`,
    Layer.tap(layer, () => today)
  )
}
