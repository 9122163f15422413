/**
 * The tags of a key that has no value: it is not read yet, its row is absent, or its load has failed or is not over.
 * The user's function gives tags for a value and its key, so it is called with a placeholder for the value, and the
 * tags that are made of the placeholder are left out. `(user, id) => [id, user.team]` then gives only `[id]`.
 */

/** The members of a store's settings that give tags. */
interface Settings<A> {
  readonly tagsOf: (value: A, key: unknown) => ReadonlyArray<string>
  readonly fixedTags: ReadonlyArray<string>
}

export interface KeyTags {
  readonly tags: ReadonlyArray<string>
  /** True if the function identifies the row only through the value, so no tag is known to be specific to the row. */
  readonly needsValue: boolean
}

export const of = <A>(settings: Settings<A>, id: unknown): KeyTags => {
  const { isWhole, tags } = withoutValue(settings, id)
  if (isWhole) return { tags, needsValue: false }
  // With a placeholder for the key too, only the tags remain that all keys share, such as `"users"`.
  const ofAnyKey = new Set(withoutValue(settings, placeholder).tags)
  const all = [...new Set([...settings.fixedTags, ...tags])]
  return { tags: all, needsValue: tags.every((tag) => ofAnyKey.has(tag)) }
}

/** The tags of a value, or the tags of its key if the user's function throws. */
export const withValue = <A>(settings: Settings<A>, value: A, id: unknown): ReadonlyArray<string> => {
  try {
    return settings.tagsOf(value, id)
  } catch {
    return of(settings, id).tags
  }
}

/** The tags that a function makes of a key. Some may be wrong, since the placeholder does not notice every use. */
export const ofFunction = <A>(tagsOf: Settings<A>["tagsOf"], id: unknown): ReadonlyArray<string> =>
  withoutValue({ tagsOf }, id).tags

/** Calls the tags function with the placeholder. `isWhole` says that it has not used it, so no tag is missing. */
const withoutValue = <A>({ tagsOf }: Pick<Settings<A>, "tagsOf">, id: unknown) => {
  uses = 0
  try {
    // The cast is safe, because the placeholder allows any use that a value does.
    const all = tagsOf(placeholder as A, id)
    const tags = all.filter((tag) => typeof tag === "string" && !isMadeOfPlaceholder(tag, uses > 0))
    return { tags, isWhole: uses === 0 && tags.length === all.length }
  } catch {
    return { tags: [], isWhole: false }
  }
}

/** A placeholder becomes this text. Changing its case or encoding it for a URL leaves it recognizable. */
const text = "ghostdbnovalue"

const isMadeOfPlaceholder = (tag: string, isUsed: boolean) =>
  isUsed && (tag.toLowerCase().includes(text) || tag.includes("NaN"))

/** A loop along a chain of members would never end, so a placeholder throws after this many uses. */
const maxUses = 1000

/** How often the running function has used the placeholder. */
let uses = 0

const use = <B>(result: B): B => {
  if (++uses > maxUses) throw new RangeError("there is no value")
  return result
}

/** Each member and each call gives the placeholder again. It has no items, and as a number it is `NaN`. */
const placeholder: unknown = new Proxy(() => {}, {
  apply: () => use(placeholder),
  has: () => use(false),
  ownKeys: () => use([]),
  getPrototypeOf: () => use(null),
  set: () => use(true),
  get: (_, name) => {
    if (name === Symbol.toPrimitive) return use(() => text)
    if (name === "concat") return use((...items: ReadonlyArray<unknown>) => items.flat())
    if (name === Symbol.iterator) return use(() => [].values())
    return use(typeof name === "symbol" ? undefined : placeholder)
  }
})
