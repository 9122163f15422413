/**
 * The owner of an entry is one tenant, all tenants, or nobody. This module derives the entry's key and tags from its
 * owner. A tag has a **version** for each owner: a small entry that `expireTags` replaces, which invalidates the
 * entries that have recorded it. So an expiry ends all entries that its caller can have meant:
 *
 * | an entry of | records the versions of | and so ends by an `expireTags`       |
 * | ----------- | ----------------------- | ------------------------------------ |
 * | nobody      | nobody                  | outside any namespace                |
 * | a tenant    | nobody and that tenant  | there, or in that tenant's namespace |
 * | everybody   | nobody and everybody    | anywhere                             |
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { illegal, shown } from "../../core/model/shown.ts"

/** This is {@link nobody}, {@link everybody}, or the escaped name of a tenant's namespace. */
export type Owner = string

export const nobody: Owner = ""

/** An entry with this owner is common to all tenants, and a caller with it may be working for any tenant. */
export const everybody: Owner = "*"

/**
 * The owner for a namespace's name. Different names give different owners. It throws on an invalid name, since
 * `undefined` must not become a tenant.
 */
export const named = (name: unknown): Owner => {
  const isName = typeof name === "string" ? name !== "" : typeof name === "bigint" || Number.isFinite(name)
  if (!isName) throw illegal(`a namespace is named by a text or a number, not by ${shown(name)}`)
  const escape = (character: string) => `%${character.charCodeAt(0).toString(16).padStart(4, "0")}`
  return String(name).replace(/[%:*{}\p{Cc}\p{Cs}]/gu, escape)
}

export const isTenant = (owner: Owner): boolean => owner !== nobody && owner !== everybody

/** The key of an owner's entry. An invalid key of untyped code is left unchanged, so that the client rejects it. */
export const keyOf = (owner: Owner, key: string): string =>
  isTenant(owner) && typeof key === "string" ? ReservedKeys.inNamespace(owner, key) : key

/** Expands the user's tags to those that an entry of `owner` records, as the table above says. */
export const recorded = (owner: Owner, tags: ReadonlyArray<string>): ReadonlyArray<string> =>
  owner === nobody || tags.length === 0 ? tags : tags.concat(tags.map((tag) => ReservedKeys.inNamespace(owner, tag)))

/** The keys of the versions that an owner's `expireTags` replaces. */
export const expired = (owner: Owner, tags: ReadonlyArray<string>): ReadonlyArray<string> =>
  isTenant(owner)
    ? [owner, everybody].flatMap((one) => tags.map((tag) => ReservedKeys.tag(ReservedKeys.inNamespace(one, tag))))
    : tags.map(ReservedKeys.tag)

/** Turns the tags that an entry has recorded back into the user's tags, by removing namespaces and duplicates. */
export const userTagsOf = (tags: ReadonlyArray<string>): ReadonlyArray<string> => [
  ...new Set(tags.map((tag) => ReservedKeys.outOfNamespace(tag).text))
]
