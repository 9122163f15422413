/**
 * A shop's products over HTTP, from SQL with a cache in front. README.md of the examples says what to install.
 *
 * It serves until Ctrl-C, on `PORT` or 3000, and needs no other server. With `DATABASE_URL` it uses that PostgreSQL, and
 * with a `gdb.conf`, as `npx ghostdb serve --replicas 500` writes it, those nodes. Several processes need both.
 */
import { existsSync } from "node:fs"
import { createServer } from "node:http"
import { HttpServer } from "@effect/platform"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Layer } from "effect"
import { GhostDBLive, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { Server } from "./Api.js"
import { Database, tables } from "./Database.js"
import { Near } from "./Near.js"
import { Products } from "./Products.js"
import * as Sql from "./Sql.js"

const port = Number(process.env.PORT ?? 3000)

Server.pipe(
  Layer.tap(() => HttpServer.addressFormattedWith((url) => Effect.log(`try: curl ${url}/products/1`))),
  Layer.provide([Products.Default, Layer.provide(Outbox.layer(tables), Sql.ForOutbox)]),
  Layer.provide([Database.Default, Near]),
  Layer.provide([Sql.FromEnvironment, existsSync("gdb.conf") ? GhostDBLive("gdb.conf") : GhostDBTest]),
  Layer.provide(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port })),
  Layer.launch,
  NodeRuntime.runMain
)
