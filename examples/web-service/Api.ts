/** The endpoints and their handlers. Reads go on without the cache; a write says so if it cannot end old entries. */
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiError, HttpApiGroup } from "@effect/platform"
import { Effect, Layer, Schema } from "effect"
import { NotFound, Product } from "./Database.js"
import { Products } from "./Products.js"

export const Api = HttpApi.make("shop").add(
  HttpApiGroup.make("products")
    .add(
      HttpApiEndpoint.get("byId", "/products/:id")
        .setPath(Schema.Struct({ id: Schema.NumberFromString }))
        .addSuccess(Product)
        .addError(NotFound, { status: 404 })
    )
    .add(
      HttpApiEndpoint.get("byIds", "/products")
        .setUrlParams(Schema.Struct({ id: Schema.Array(Schema.NumberFromString) }))
        .addSuccess(Schema.Array(Product))
    )
    .add(
      HttpApiEndpoint.get("inCategory", "/categories/:name")
        .setPath(Schema.Struct({ name: Schema.String }))
        .addSuccess(Schema.Array(Product))
    )
    .add(HttpApiEndpoint.put("save", "/products").setPayload(Product).addError(HttpApiError.ServiceUnavailable))
)

const Handlers = HttpApiBuilder.group(Api, "products", (handlers) =>
  Effect.gen(function* () {
    const products = yield* Products
    return handlers
      .handle("byId", ({ path }) => products.byId(path.id))
      .handle("byIds", ({ urlParams }) => Effect.map(products.byIds(urlParams.id), (found) => [...found.values()]))
      .handle("inCategory", ({ path }) => products.inCategory(path.name))
      .handle("save", ({ payload }) =>
        Effect.mapError(products.save(payload), () => new HttpApiError.ServiceUnavailable())
      )
  })
)

export const Server = HttpApiBuilder.serve().pipe(Layer.provide(HttpApiBuilder.api(Api)), Layer.provide(Handlers))
