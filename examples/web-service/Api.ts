/** The endpoints and their handlers. */
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpLayerRouter } from "@effect/platform"
import { Effect, Layer, Schema } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { Id, Product } from "./Database.js"
import { NotFound, Products } from "./Products.js"

const IdFromString = Schema.NumberFromString.pipe(Schema.compose(Id))

const Prices = Schema.Array(Schema.Struct({ id: Id, price: Schema.Number }))

export const Api = HttpApi.make("shop").add(
  HttpApiGroup.make("products")
    .add(
      HttpApiEndpoint.get("byId", "/products/:id")
        .setPath(Schema.Struct({ id: IdFromString }))
        .addSuccess(Product)
        .addError(NotFound, { status: 404 })
    )
    .add(
      HttpApiEndpoint.get("byIds", "/products")
        .setUrlParams(Schema.Struct({ id: Schema.Array(IdFromString) }))
        .addSuccess(Schema.Array(Product))
    )
    .add(
      HttpApiEndpoint.get("inCategory", "/categories/:name")
        .setPath(Schema.Struct({ name: Schema.String }))
        .addSuccess(Schema.Array(Product))
    )
    .add(
      HttpApiEndpoint.get("totalOf", "/total")
        .setUrlParams(Schema.Struct({ id: Schema.Array(IdFromString) }))
        .addSuccess(Schema.Number)
        .addError(NotFound, { status: 404 })
    )
    .add(HttpApiEndpoint.put("save", "/products").setPayload(Product))
    .add(HttpApiEndpoint.put("setPrices", "/prices").setPayload(Prices).addError(NotFound, { status: 404 }))
)

const Handlers = HttpApiBuilder.group(Api, "products", (handlers) =>
  Effect.gen(function* () {
    const products = yield* Products
    return handlers
      .handle("byId", ({ path: { id } }) => products.byId(id))
      .handle("byIds", ({ urlParams: { id } }) => products.byIds(id))
      .handle("inCategory", ({ path: { name } }) => products.inCategory(name))
      .handle("totalOf", ({ urlParams: { id } }) => products.totalOf(id))
      .handle("save", ({ payload }) => products.save(payload))
      .handle("setPrices", ({ payload }) => products.setPrices(payload))
  })
)

const Routes = HttpLayerRouter.addHttpApi(Api).pipe(Layer.provide(Handlers))

/** The reads of one request share a confirmation, so its hits take one round trip in all. */
export const Server = HttpLayerRouter.serve(Routes, {
  middleware: PgCache.together,
  disableLogger: true,
  disableListenLog: true
})
