/** A small shop for the tests of servers that miss removals: prices have a source, and carts live only in the cache. */
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"

const options = { ttl: "1 hour", readTimeout: "1 minute" } as const

export const shop = (count = 20) => {
  const keys = Array.from({ length: count }, (_, at) => `${at}`)
  const prices = GhostDB.store("price", Schema.Number, options)
  const offers = GhostDB.store("offer", Schema.Number, { ...options, tags: (_, key) => [`offer ${key}`] })
  const carts = GhostDB.store("cart", Schema.String, options)
  const source = { price: 100, loads: 0 }
  const load = Effect.sync(() => {
    source.loads++
    return source.price
  })
  const inBoth = <A, E>(read: (store: typeof prices, key: string) => Effect.Effect<A, E, GhostDB>) =>
    Effect.all([prices, offers].flatMap((store) => keys.map((key) => read(store, key))))
  /** Reads all prices and offers, and says how many were old, and how many were loaded. */
  const read = Effect.suspend(() => {
    const before = source.loads
    return Effect.map(
      inBoth((store, key) => store.getOrElse(key, load)),
      (all) => ({ old: all.filter((price) => price !== source.price).length, loads: source.loads - before })
    )
  })
  return {
    keys,
    prices,
    carts,
    load,
    read,
    /** The number of prices and offers. */
    size: 2 * count,
    /** How many old prices and offers `get` finds. */
    oldByGet: Effect.map(
      inBoth((store, key) => store.get(key)),
      (all) => all.filter(Option.exists((price) => price !== source.price)).length
    ),
    /** Changes all prices, and invalidates them by their keys and the offers by their tags. */
    raise: Effect.suspend(() => {
      source.price++
      return Effect.andThen(prices.deleteMany(keys), GhostDB.expireTags(keys.map((key) => `offer ${key}`)))
    }),
    fill: Effect.andThen(
      Effect.forEach(keys, (key) => carts.put(key, "tea")),
      read
    ),
    /** The keys whose carts are still there. */
    keptCarts: Effect.filter(keys, (key) =>
      Effect.map(carts.getOrElse(key, Effect.succeed("empty")), (cart) => cart === "tea")
    )
  }
}
