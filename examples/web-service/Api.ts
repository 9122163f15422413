/** The endpoints and their handlers. All of them go on while the cache is down. */
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpLayerRouter } from "@effect/platform"
import { Effect, Layer, Schema } from "effect"
import { NearCache } from "effect-ghostdb"
import { Id, NotFound, Product } from "./Database.js"
import { Products } from "./Products.js"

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
      .handle("byIds", ({ urlParams: { id } }) => Effect.map(products.byIds(id), (found) => [...found.values()]))
      .handle("inCategory", ({ path: { name } }) => products.inCategory(name))
      .handle("totalOf", ({ urlParams: { id } }) => products.totalOf(id))
      .handle("save", ({ payload }) => products.save(payload))
      .handle("setPrices", ({ payload }) => products.setPrices(payload))
  })
)

const Routes = HttpLayerRouter.addHttpApi(Api).pipe(Layer.provide(Handlers))

/** The reads of one request share a confirmation of the near cache, and so take one round trip. */
export const Server = HttpLayerRouter.serve(Routes, {
  middleware: NearCache.together,
  disableLogger: true,
  disableListenLog: true
})
