import { Effect } from "effect"
import type { GhostDBService } from "effect-ghostdb"

/** A wrapper that puts a tenant's name before each key. The name may come from the calling fiber. */
export const ofTenant = (db: GhostDBService, tenant: string | Effect.Effect<string>): GhostDBService => {
  const named = <A, E>(key: string, command: (key: string) => Effect.Effect<A, E>) =>
    Effect.flatMap(typeof tenant === "string" ? Effect.succeed(tenant) : tenant, (name) => command(`${name}:${key}`))
  return {
    ...db,
    get: (key) => named(key, db.get),
    put: (key, value, ttl) => named(key, (key) => db.put(key, value, ttl)),
    add: (key, value, ttl) => named(key, (key) => db.add(key, value, ttl)),
    delete: (key) => named(key, db.delete)
  }
}

/** A wrapper that changes nothing but the function `get`. */
export const passingOn = (db: GhostDBService): GhostDBService => ({ ...db, get: (key) => db.get(key) })
