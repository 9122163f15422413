/**
 * Serves until Ctrl-C: `curl 127.0.0.1:3000/products/1`. It needs no server. With `DATABASE_URL` it uses PostgreSQL, and
 * with a `gdb.conf`, as `npx ghostdb serve --replicas 40` writes it, those nodes. Set both to run several processes, each with its `PORT`.
 *
 * In your own project: `npm install @effect/sql-pg @electric-sql/pglite @electric-sql/pglite-socket`.
 */
import { existsSync } from "node:fs"
import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Layer } from "effect"
import { GhostDBLive, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { Server } from "./Api.js"
import { Database, tables } from "./Database.js"
import { Products } from "./Products.js"
import * as Sql from "./Sql.js"

const port = Number(process.env.PORT ?? 3000)

Server.pipe(
  Layer.tap(() => Effect.log(`try: curl 127.0.0.1:${port}/products/1`)),
  Layer.provide([Products.Default, Outbox.layer(tables)]),
  Layer.provide(Database.Default),
  Layer.provide([Sql.FromEnvironment, existsSync("gdb.conf") ? GhostDBLive("gdb.conf") : GhostDBTest]),
  Layer.provide(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port })),
  Layer.launch,
  NodeRuntime.runMain
)
