/**
 * A shop's products over HTTP, from SQL with a cache in front. README.md of the examples says what to install.
 *
 * It serves until Ctrl-C, on `PORT` or 3000, and needs no other server. With `DATABASE_URL` it uses that PostgreSQL, as
 * several processes must. With a `gdb.conf`, as `npx ghostdb serve` writes it, those of one `RELEASE` share their loads
 * through those nodes.
 */
import { existsSync } from "node:fs"
import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Layer } from "effect"
import { HttpServer } from "effect/http"
import { GhostDBLive } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { Server } from "./Api.ts"
import { Migrated, tables } from "./Database.ts"
import { Products } from "./Products.ts"
import * as Sql from "./Sql.ts"

const port = Number(process.env.PORT ?? 3000)

const options = { migrate: true, release: process.env.RELEASE }

const Cache = existsSync("gdb.conf")
  ? Layer.provide(PgCache.layerShared(tables, options), GhostDBLive("gdb.conf"))
  : PgCache.layer(tables, options)

Server.pipe(
  Layer.tap(() => HttpServer.addressFormattedWith((url) => Effect.log(`try: curl ${url}/products/1`))),
  Layer.provide(Products.layer),
  Layer.provide(Cache),
  Layer.provide(Migrated),
  Layer.provide(Sql.FromEnvironment),
  Layer.provide(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port })),
  Layer.launch,
  NodeRuntime.runMain
)
