/** Stands in for a database: each query takes 20 ms. */
import { Effect, Schema } from "effect"

export class Product extends Schema.Class<Product>("Product")({
  id: Schema.Number,
  name: Schema.String,
  category: Schema.String,
  price: Schema.Number
}) {}

export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { id: Schema.Number }) {}

export class Database extends Effect.Service<Database>()("Database", {
  effect: Effect.sync(() => {
    const rows = new Map([
      [1, new Product({ id: 1, name: "Sencha", category: "tea", price: 9 })],
      [2, new Product({ id: 2, name: "Assam", category: "tea", price: 7 })],
      [3, new Product({ id: 3, name: "Yirgacheffe", category: "coffee", price: 12 })]
    ])
    let queries = 0
    const query = <A>(run: () => A) =>
      Effect.map(Effect.sleep("20 millis"), () => {
        queries++
        return run()
      })
    return {
      findById: (id: number) =>
        Effect.gen(function* () {
          return (yield* query(() => rows.get(id))) ?? (yield* new NotFound({ id }))
        }),
      findByIds: (ids: ReadonlyArray<number>) => query(() => ids.flatMap((id) => rows.get(id) ?? [])),
      findByCategory: (category: string) => query(() => [...rows.values()].filter((row) => row.category === category)),
      save: (product: Product) => Effect.asVoid(query(() => rows.set(product.id, product))),
      queries: Effect.sync(() => queries)
    }
  })
}) {}
