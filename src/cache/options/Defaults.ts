/** The defaults of `GhostDB.store`. The defaults of `GhostDB.forSchema` are set where each option is resolved. */
import { illegal, shown } from "../../core/model/shown.ts"

/**
 * The key prefix for a store's name. A colon in the name is escaped, or the key "post:7" of the store "user" would be
 * the key "7" of the store "user:post".
 */
export const prefixOfName = (name: string): string => `${name.replaceAll("%", "%25").replaceAll(":", "%3A")}:`

/** Gives all options of a store with this name. It throws if untyped code has left out what has no default. */
export const ofNamedStore = (name: unknown, options: object | undefined): object => {
  if (typeof name !== "string" || name === "")
    throw illegal(`its first argument is a name, as "user", not ${shown(name)}`)
  const given = Object.fromEntries(Object.entries(options ?? {}).filter(([, option]) => option !== undefined))
  if (given.ttl === undefined) throw illegal('ttl is required, as { ttl: "5 minutes" }')
  if ((given.expiry ?? "exact") !== "exact") throw illegal("its expiry is exact; GhostDB.forSchema stores plain JSON")
  return {
    name,
    prefix: prefixOfName(name),
    expiry: "exact",
    version: "auto",
    onDecodeError: "miss",
    readTimeout: "500 millis",
    ...given
  }
}

/** Gives the options of `forSchema`. Without a prefix, its keys could be those of any other store, in any process. */
export const withPrefix = (options: { readonly prefix?: unknown } | undefined): object => {
  if (options?.prefix !== undefined) return options
  throw illegal('prefix is required, as { prefix: "user:" }; prefix: "" takes whole keys, also those of other stores')
}
