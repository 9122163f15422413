/** The contract of the service in the other dialects, and over sockets. */

import { Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { Dialect, HttpClientTransport, TestCluster } from "effect-ghostdb"
import { embeddedLayer } from "../support/clients.ts"
import { standaloneLayer } from "../support/standalone.ts"
import { overTls, serverTls } from "../support/tls.ts"
import { contract } from "./service.contract.ts"

for (const dialect of Dialect.literals) {
  if (dialect !== "v2")
    contract(`${dialect} nodes in memory`, { dialect, size: 3, layer: TestCluster.layer({ dialect }) })
  contract(`${dialect} nodes over HTTP`, { dialect, size: 3, layer: embeddedLayer({ nodes: 3, dialect }) })
}

for (const dialect of ["v1", "v2"] as const) {
  contract(`${dialect} nodes for production`, { dialect, size: 3, layer: standaloneLayer(dialect, 3) })
}

contract("raft nodes in memory, read from any", {
  dialect: "raft",
  size: 3,
  layer: TestCluster.layer({ dialect: "raft", client: { readFrom: "any" } })
})

contract("raft nodes over HTTP, read from any", {
  dialect: "raft",
  size: 3,
  layer: embeddedLayer({ nodes: 3, dialect: "raft" }, { readFrom: "any" })
})

contract("v2 nodes over TLS", {
  dialect: "v2",
  size: 3,
  layer: embeddedLayer({ nodes: 3, dialect: "v2", tls: serverTls }, overTls)
})

contract("v2 nodes over an HttpClient", {
  dialect: "v2",
  size: 3,
  layer: embeddedLayer(
    { nodes: 3, dialect: "v2" },
    // An obsolete timeout stays in the test clock, which takes 10 ms to pass it: the clock never reaches these.
    { attemptTimeout: "1 day", deadline: "1 day" },
    HttpClientTransport.layer.pipe(Layer.provide(FetchHttpClient.layer))
  )
})
