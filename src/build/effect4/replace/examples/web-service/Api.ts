/** The endpoints and their handlers. Reads go on without the cache; a write says so if it cannot end old entries. */
import { Effect, Layer, Schema } from "effect"
import { HttpRouter } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiError, HttpApiGroup, HttpApiSchema } from "effect/http-api"
import { NotFound, Product } from "./Database.js"
import { Products } from "./Products.js"

export const Api = HttpApi.make("shop").add(
  HttpApiGroup.make("products").add(
    HttpApiEndpoint.get("byId", "/products/:id", {
      params: { id: Schema.FiniteFromString },
      success: Product,
      error: NotFound.pipe(HttpApiSchema.status(404))
    }),
    HttpApiEndpoint.get("byIds", "/products", {
      query: { id: Schema.Array(Schema.FiniteFromString) },
      success: Schema.Array(Product)
    }),
    HttpApiEndpoint.get("inCategory", "/categories/:name", {
      params: { name: Schema.String },
      success: Schema.Array(Product)
    }),
    HttpApiEndpoint.put("save", "/products", { payload: Product, error: HttpApiError.ServiceUnavailable })
  )
)

const Handlers = HttpApiBuilder.group(Api, "products", (handlers) =>
  Effect.gen(function* () {
    const products = yield* Products
    return handlers
      .handle("byId", ({ params }) => products.byId(params.id))
      .handle("byIds", ({ query }) => Effect.map(products.byIds(query.id), (found) => [...found.values()]))
      .handle("inCategory", ({ params }) => products.inCategory(params.name))
      .handle("save", ({ payload }) =>
        Effect.mapError(products.save(payload), () => new HttpApiError.ServiceUnavailable())
      )
  })
)

export const Server = HttpRouter.serve(HttpApiBuilder.layer(Api).pipe(Layer.provide(Handlers)), {
  disableLogger: true,
  disableListenLog: true
})
