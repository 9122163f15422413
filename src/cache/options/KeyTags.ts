/**
 * The tags of a key that has no value: its row is absent, or its load has failed or is not over. A function of the
 * user's gives tags for a value and its key, so it is called with a placeholder, and the tags made of that are left out.
 */
import type { Settings } from "./Settings.js"

export interface KeyTags {
  readonly tags: ReadonlyArray<string>
  /** True if the function names the row by its value alone, so that none of these tags is known to stand for the row. */
  readonly needsValue: boolean
}

export const of = <A>(settings: Pick<Settings<A>, "fixedTags" | "tagsOf">, id: unknown): KeyTags => {
  const { isWhole, tags } = withoutValue(settings, id)
  if (isWhole) return { tags, needsValue: false }
  const ofAnyKey = new Set(withoutValue(settings, placeholder().value).tags)
  const all = [...new Set([...settings.fixedTags, ...tags])]
  return { tags: all, needsValue: tags.every((tag) => ofAnyKey.has(tag)) }
}

const withoutValue = <A>({ tagsOf }: Pick<Settings<A>, "tagsOf">, id: unknown) => {
  const unknown = placeholder()
  try {
    // The placeholder answers whatever a value is asked.
    const all = tagsOf(unknown.value as A, id)
    const tags = all.filter((tag) => typeof tag === "string" && !isMadeOfPlaceholder(tag, unknown.uses > 0))
    return { tags, isWhole: unknown.uses === 0 && tags.length === all.length }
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

/** A value whose members and results are that value again, and which has no items. As a number it is `NaN`. */
const placeholder = () => {
  const use = <B>(result: B): B => {
    if (++made.uses > maxUses) throw new RangeError("there is no value")
    return result
  }
  const value: unknown = new Proxy(() => {}, {
    apply: () => use(value),
    has: () => use(false),
    ownKeys: () => use([]),
    getPrototypeOf: () => use(null),
    get: (_, name) => {
      if (name === Symbol.toPrimitive) return use(() => text)
      if (name === "concat") return use((...items: ReadonlyArray<unknown>) => items.flat())
      if (name === Symbol.iterator) return use(() => [].values())
      return use(typeof name === "symbol" ? undefined : value)
    }
  })
  const made = { value, uses: 0 }
  return made
}
