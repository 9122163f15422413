/** The contract of a transport, on those that are not the default. */
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { FetchTransport, HttpClientTransport } from "effect-ghostdb"
import { contract } from "./transport.contract.ts"

contract("FetchTransport", FetchTransport.layer)
contract("HttpClientTransport over fetch", HttpClientTransport.layer.pipe(Layer.provide(FetchHttpClient.layer)))
contract("HttpClientTransport over undici", HttpClientTransport.layer.pipe(Layer.provide(NodeHttpClient.layerUndici)))
contract(
  "HttpClientTransport over node:http",
  HttpClientTransport.layer.pipe(Layer.provide(NodeHttpClient.layerNodeHttp))
)
