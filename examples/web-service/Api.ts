/** The endpoints and their handlers. */

import { Effect, Layer, Schema } from "effect"
import { HttpRouter } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpApiSchema } from "effect/http-api"
import * as PgCache from "effect-ghostdb/PgCache"
import { Id, Product } from "./Database.ts"
import { NotFound, Products } from "./Products.ts"

const IdFromString = Schema.NumberFromString.pipe(Schema.decodeTo(Id))

const Prices = Schema.Array(Schema.Struct({ id: Id, price: Schema.Number }))

const NotFoundReply = NotFound.pipe(HttpApiSchema.status(404))

const Ids = { id: Schema.Array(IdFromString) }

export const Api = HttpApi.make("shop").add(
  HttpApiGroup.make("products").add(
    HttpApiEndpoint.get("byId", "/products/:id", {
      params: { id: IdFromString },
      success: Product,
      error: NotFoundReply
    }),
    HttpApiEndpoint.get("byIds", "/products", { query: Ids, success: Schema.Array(Product) }),
    HttpApiEndpoint.get("inCategory", "/categories/:name", {
      params: { name: Schema.String },
      success: Schema.Array(Product)
    }),
    HttpApiEndpoint.get("totalOf", "/total", { query: Ids, success: Schema.Number, error: NotFoundReply }),
    HttpApiEndpoint.put("save", "/products", { payload: Product }),
    HttpApiEndpoint.put("setPrices", "/prices", { payload: Prices, error: NotFoundReply })
  )
)

const Handlers = HttpApiBuilder.group(Api, "products", (handlers) =>
  Effect.gen(function* () {
    const products = yield* Products
    return handlers
      .handle("byId", ({ params: { id } }) => products.byId(id))
      .handle("byIds", ({ query: { id } }) => products.byIds(id))
      .handle("inCategory", ({ params: { name } }) => products.inCategory(name))
      .handle("totalOf", ({ query: { id } }) => products.totalOf(id))
      .handle("save", ({ payload }) => products.save(payload))
      .handle("setPrices", ({ payload }) => products.setPrices(payload))
  })
)

const Routes = HttpApiBuilder.layer(Api).pipe(Layer.provide(Handlers))

/** The reads of one request share a confirmation, so its hits take one round trip in all. */
export const Server = HttpRouter.serve(Routes, {
  middleware: PgCache.together,
  disableLogger: true,
  disableListenLog: true
})
