/**
 * Effect's `Persistence`, with reads that also decode what Effect 3 has encoded.
 *
 * COMPAT(0.12.0, data): Release 0.12.0 of this package also ran on Effect 3, where it stored every failure, and a few
 * types of values, in another form. Effect's own `get` fails for such an entry, and its `getMany` deletes it.
 */
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PrimaryKey from "effect/PrimaryKey"
import * as Persistable from "effect/persistence/Persistable"
import * as Persistence from "effect/persistence/Persistence"
import * as Schema from "effect/Schema"
import * as Effect3Compat from "../cache/codec/Effect3Compat.ts"

const decode = <A extends Schema.Constraint, E extends Schema.Constraint>(
  key: Persistable.Persistable<A, E>,
  json: object | undefined
) =>
  json === undefined
    ? Effect.undefined
    : Effect.catchEager(Persistable.deserializeExit(key, json), (error) => {
        const schema = Effect3Compat.tolerant(Schema.toCodecJson(Persistable.exitSchema(key)))
        return Effect.mapError(Schema.decodeUnknownEffect(schema)(json), () => error)
      })

export const make = (backing: Persistence.BackingPersistence["Service"]): Persistence.Persistence["Service"] => ({
  make: Effect.fnUntraced(function* (options) {
    // Reads and writes must share one storage: it remembers each miss, so that the `set` that follows is conditional.
    const storage = yield* backing.make(options.storeId)
    const ofStorage = Layer.succeed(Persistence.BackingPersistence, { make: () => Effect.succeed(storage) })
    // Effect builds a constant layer once in a program. Without `Layer.fresh`, all stores would get the first one's
    // storage, also those of Effect's own layers.
    const context = yield* Layer.build(Layer.provide(Layer.fresh(Persistence.layer), ofStorage))
    const store: Persistence.PersistenceStore = {
      ...(yield* Context.get(context, Persistence.Persistence).make(options)),
      get: (key) => Effect.flatMap(storage.get(PrimaryKey.value(key)), (json) => decode(key, json)),
      getMany: (iterable) => {
        const keys = Array.from(iterable)
        if (!Arr.isArrayNonEmpty(keys)) return Effect.succeed([])
        return Effect.flatMap(storage.getMany(Arr.map(keys, PrimaryKey.value)), (found) =>
          Effect.forEach(keys, (key, at) => Effect.catchEager(decode(key, found[at]), () => Effect.undefined))
        )
      }
    }
    return store
  })
})
