/** Serves until Ctrl-C, with the nodes of `npx ghostdb serve`: `curl 127.0.0.1:3000/products/1`. */
import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Layer } from "effect"
import { GhostDBLive } from "effect-ghostdb"
import { Server } from "./Api.js"
import { Database } from "./Database.js"
import { Products } from "./Products.js"

Server.pipe(
  Layer.provide(Products.Default),
  Layer.provide([Database.Default, GhostDBLive("gdb.conf")]),
  Layer.provide(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 3000 })),
  Layer.launch,
  NodeRuntime.runMain
)
