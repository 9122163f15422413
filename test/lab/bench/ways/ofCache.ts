/** The ways of the client, stores and adapters, beside the least that a program would write by hand. */
import * as Undici from "@effect/platform-node/Undici"
import { Effect, Layer, Request, RequestResolver, Schema } from "effect"
import { KeyValueStore } from "effect/persistence"
import { Client, GhostDB, GhostDBMemory, NearCache, Resolver, SocketTransport } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as IoRedis } from "ioredis"
import { host, optionsOfRedis } from "../calls/Place.ts"
import { keys, loaded, type Size, type Way } from "./values.ts"

/** A server's own commands, on JSON. */
interface Bare {
  readonly get: (key: string) => unknown
  readonly set: (key: string, json: unknown) => unknown
  readonly delete: (key: string) => unknown
}

const onRedis = (port: number) => {
  const redis = new IoRedis({ host, port, enableAutoPipelining: true })
  const bare: Bare = {
    get: async (key) => JSON.parse((await redis.get(key)) ?? "null"),
    set: (key, json) => redis.set(key, JSON.stringify(json), "EX", 3600),
    delete: (key) => redis.del(key)
  }
  return { bare, layer: Redis.layer(optionsOfRedis(port)) }
}

const onNode = (port: number) => {
  const pool = new Undici.Pool(`http://${host}:${port}`, { connections: 1, pipelining: 64 })
  const post = async (command: string, Gobj: object) => {
    const request = { method: "POST", idempotent: true, blocking: false, path: `/${command}` } as const
    return (await pool.request({ ...request, body: JSON.stringify({ Gobj }) })).body.json() as Promise<{
      Gobj: { Value: unknown }
    }>
  }
  const bare: Bare = {
    get: async (Key) => (await post("get", { Key })).Gobj.Value,
    set: (Key, Value) => post("put", { Key, Value, TTL: 3600 }),
    delete: (Key) => post("delete", { Key })
  }
  const client = Client.layer({ nodes: [`${host}:${port}`], attemptTimeout: "10 seconds", deadline: "20 seconds" })
  return { bare, layer: Layer.provide(client, SocketTransport.layer) }
}

const inMemory = () => {
  const texts = new Map<string, string>()
  const bare: Bare = {
    get: (key) => JSON.parse(texts.get(key) ?? "null"),
    set: (key, json) => texts.set(key, JSON.stringify(json)).size > 2000 && texts.clear(),
    delete: (key) => texts.delete(key)
  }
  return { bare, layer: GhostDBMemory() }
}

class ValueOf extends Request.TaggedClass("ValueOf")<{ key: string }, object> {}

export const make = Effect.fnUntraced(function* (server: string, port: number) {
  const { bare, layer } = server === "Redis" ? onRedis(port) : server === "a node" ? onNode(port) : inMemory()
  const context = yield* Layer.build(Layer.provideMerge(GhostDBKeyValueStore.layer({ prefix: "kv" }), layer))
  // A near cache hears of each write, so it begins only with its own way, which follows those that write.
  const near = yield* Effect.cached(
    Layer.buildWithScope(
      Layer.provide(NearCache.layer({ capacity: 1000 }), Layer.succeedContext(context)),
      yield* Effect.scope
    )
  )

  const waysOf = (name: string, { decode, encode, json, schema, value }: Size): Record<string, Way> => {
    const options = { ttl: "1 hour", readTimeout: "20 seconds" } as const
    const store = GhostDB.store(name, schema, options)
    const tagged = GhostDB.store(`${name}-tagged`, schema, { ...options, tags: (_, key) => ["all", `one:${key}`] })
    const ofTenants = GhostDB.store(`${name}-tenant`, schema, { ...options, namespace: "required" })
    const load = Effect.sync(() => loaded(value))
    const loadAll = (keys: ReadonlyArray<string>) => Effect.as(load, new Map(keys.map((key) => [key, value])))
    const memoized = GhostDB.memoize(`${name}-memo`, (_: number) => load, { ...options, args: Schema.Number, schema })
    const source = RequestResolver.fromFunction<ValueOf>(() => loaded(value))
    const resolver = Resolver.cached(source, { store, key: ({ key }) => key })
    const text = JSON.stringify(json)

    const held = (at: number) => `${name}-held-${at % keys}`
    const written = (at: number) => `${name}-written-${at % keys}`
    const fresh = (at: number) => `${name}-new-${at}`
    const ten = (keyOf: (at: number) => string, at: number) => Array.from({ length: 10 }, (_, n) => keyOf(at * 10 + n))

    const fill = async (key: string) => {
      await bare.set(`bare:${key}`, json)
      return json
    }
    const get = async (key: string) => (await bare.get(`bare:${key}`)) ?? fill(key)
    const read = async (key: string) => decode(await get(key))
    const miss = async (key: string) => (await bare.get(`bare:${key}`)) ?? bare.set(`bare:${key}`, encode(value))
    const write = (key: string) => bare.set(`bare:${key}`, encode(value))
    const remove = (at: number) => bare.delete(`bare:${written(at)}`)
    const hit = (own: Way["own"], fill = own): Way => ({ own, fill, bare: (at) => read(held(at)) })
    const put = (key: string) => GhostDB.put(key, json as string, "1 hour")
    const storeHit = (at: number) => store.getOrElse(held(at), load)

    return {
      "the client's `get`": {
        own: (at) => GhostDB.get(held(at)),
        fill: (at) => put(held(at)),
        bare: (at) => get(held(at))
      },
      "its `put`": { own: (at) => put(written(at)), bare: (at) => bare.set(`bare:${written(at)}`, json) },
      "its `delete`": { own: (at) => GhostDB.delete(written(at)), bare: remove },
      "a store's hit": hit(storeHit),
      "with two tags": hit((at) => tagged.getOrElse(held(at), load)),
      "by `memoize`": hit((at) => memoized(at % keys)),
      "by a resolver": hit((at) => Effect.request(new ValueOf({ key: held(at) }), resolver)),
      "by `get`": hit((at) => store.get(held(at)), storeHit),
      "ten hits at once": {
        own: (at) => store.getOrElseMany(ten(held, at), loadAll),
        fill: storeHit,
        bare: (at) => Promise.all(ten(held, at).map(read))
      },
      "a miss": { own: (at) => store.getOrElse(fresh(at), load), bare: (at) => miss(fresh(at)) },
      "a miss with two tags": { own: (at) => tagged.getOrElse(fresh(at), load), bare: (at) => miss(fresh(at)) },
      "ten misses at once": {
        own: (at) =>
          store.getOrElseMany(
            ten((at) => `${fresh(at)}-ten`, at),
            loadAll
          ),
        bare: (at) => Promise.all(ten((at) => `${fresh(at)}-ten`, at).map(miss))
      },
      "a store's `put`": { own: (at) => store.put(written(at), value), bare: (at) => write(written(at)) },
      "ten by `putMany`": {
        own: (at) => store.putMany(ten(written, at).map((key) => [key, value] as const)),
        bare: (at) => Promise.all(ten(written, at).map(write))
      },
      "`refresh`": { own: (at) => store.refresh(written(at), load), bare: (at) => write(written(at)) },
      "`invalidating`": { own: (at) => store.invalidating(written(at))(Effect.void), bare: remove },
      "`expireTags`": { own: (at) => tagged.expireTags([written(at)]), bare: remove },
      "`KeyValueStore`'s `get`": {
        own: (at) => KeyValueStore.KeyValueStore.use((texts) => texts.get(held(at))),
        fill: (at) => KeyValueStore.KeyValueStore.use((texts) => texts.set(held(at), text)),
        bare: async (at) => (await bare.get(`bare:${held(at)}-text`)) ?? bare.set(`bare:${held(at)}-text`, text)
      },
      "a near hit": hit((at) => Effect.flatMap(near, (context) => Effect.provideContext(storeHit(at), context))),
      // This comes last, since a process that has had a tenant caches no load outside namespaces.
      "a tenant's hit": hit((at) => GhostDB.withNamespace("acme")(ofTenants.getOrElse(held(at), load)))
    }
  }
  return { context, waysOf }
})
