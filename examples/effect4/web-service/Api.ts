/** The endpoints and their handlers. All of them go on while the cache is down. */
import { Effect, Layer, Schema } from "effect"
import { HttpRouter } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpApiSchema } from "effect/http-api"
import { Id, NotFound, Product } from "./Database.js"
import { Products } from "./Products.js"

const IdFromString = Schema.FiniteFromString.pipe(Schema.decodeTo(Id))

const Prices = Schema.Array(Schema.Struct({ id: Id, price: Schema.Number }))

export const Api = HttpApi.make("shop").add(
  HttpApiGroup.make("products").add(
    HttpApiEndpoint.get("byId", "/products/:id", {
      params: { id: IdFromString },
      success: Product,
      error: NotFound.pipe(HttpApiSchema.status(404))
    }),
    HttpApiEndpoint.get("byIds", "/products", {
      query: { id: Schema.Array(IdFromString) },
      success: Schema.Array(Product)
    }),
    HttpApiEndpoint.get("inCategory", "/categories/:name", {
      params: { name: Schema.String },
      success: Schema.Array(Product)
    }),
    HttpApiEndpoint.get("totalOf", "/total", {
      query: { id: Schema.Array(IdFromString) },
      success: Schema.Number,
      error: NotFound.pipe(HttpApiSchema.status(404))
    }),
    HttpApiEndpoint.put("save", "/products", { payload: Product }),
    HttpApiEndpoint.put("setPrices", "/prices", { payload: Prices, error: NotFound.pipe(HttpApiSchema.status(404)) })
  )
)

const Handlers = HttpApiBuilder.group(Api, "products", (handlers) =>
  Effect.gen(function* () {
    const products = yield* Products
    return handlers
      .handle("byId", ({ params }) => products.byId(params.id))
      .handle("byIds", ({ query }) => Effect.map(products.byIds(query.id), (found) => [...found.values()]))
      .handle("inCategory", ({ params }) => products.inCategory(params.name))
      .handle("totalOf", ({ query }) => products.totalOf(query.id))
      .handle("save", ({ payload }) => products.save(payload))
      .handle("setPrices", ({ payload }) => products.setPrices(payload))
  })
)

export const Server = HttpRouter.serve(HttpApiBuilder.layer(Api).pipe(Layer.provide(Handlers)), {
  disableLogger: true,
  disableListenLog: true
})
