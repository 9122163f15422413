/** The endpoints and their handlers. */

import { Effect, Layer, Schema } from "effect"
import { HttpRouter } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpApiSchema } from "effect/http-api"
import * as PgCache from "effect-ghostdb/PgCache"
import { Id, Product } from "./Database.ts"
import { NotFound, Products } from "./Products.ts"

const IdFromString = Schema.NumberFromString.pipe(Schema.decodeTo(Id))

const Prices = Schema.Array(Schema.Struct({ id: Id, price: Schema.Number }))

export const Api = HttpApi.make("shop").add(
  HttpApiGroup.make("products")
    .add(
      HttpApiEndpoint.get("byId", "/products/:id", {
        params: Schema.Struct({ id: IdFromString }),
        success: Product,
        error: NotFound.pipe(HttpApiSchema.status(404))
      })
    )
    .add(
      HttpApiEndpoint.get("byIds", "/products", {
        query: Schema.Struct({ id: Schema.Array(IdFromString) }),
        success: Schema.Array(Product)
      })
    )
    .add(
      HttpApiEndpoint.get("inCategory", "/categories/:name", {
        params: Schema.Struct({ name: Schema.String }),
        success: Schema.Array(Product)
      })
    )
    .add(
      HttpApiEndpoint.get("totalOf", "/total", {
        query: Schema.Struct({ id: Schema.Array(IdFromString) }),
        success: Schema.Number,
        error: NotFound.pipe(HttpApiSchema.status(404))
      })
    )
    .add(HttpApiEndpoint.put("save", "/products", { payload: Product }))
    .add(
      HttpApiEndpoint.put("setPrices", "/prices", {
        payload: Prices,
        error: NotFound.pipe(HttpApiSchema.status(404))
      })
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
