/**
 * The tags that a key's entry is expected to have, before it is read or loaded. Each tag has a **version**, a small
 * entry on the server that shows whether it was expired. Reading those together with the entry saves a hit its second
 * round trip. Only the tags that the entry really has decide whether it is valid.
 *
 * - A **named** tag comes from the options. If its version has not come with the lookup, a load reads or makes it
 *   before it begins.
 * - A **guessed** tag comes from the key's last entry, or from a **pattern** that the store's entries have shown, such
 *   as "the key `7` has the tag `user:7`". Nobody waits for its version.
 *
 * Guesses cover the tags that only a load reveals: those of `dependsOn`, of the database tables and other entries that
 * it reads, and those that are made of the value.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as StoreUse from "../context/StoreUse.ts"
import * as KeyText from "../keys/KeyText.ts"
import type { Settings } from "../options/Settings.ts"
import * as StoreStats from "../stats/StoreStats.ts"
import type { Subject } from "../tags/KeyParts.ts"
import type { Expected } from "../tags/Prefetched.ts"
import { TagPatterns } from "../tags/TagPatterns.ts"
import { type Entries, loadsFollowOutside } from "./Entries.ts"

interface StoreCall<A, R> {
  readonly backend: Backend
  readonly entries: Entries<A, R>
  readonly settings: Settings<A>
  /** `idOf` gives a key as the user gave it. That takes time in a batch, so it is called only for entries with tags. */
  readonly asked: { idOf(key: string): unknown }
}

const none: ReadonlyArray<string> = []

const nothing: Expected = { named: none, guessed: none }

/** A key is remembered with at most this many tags. For an entry with more tags, a second round trip matters little. */
const maxTags = 200

/** What a client has learned about tags: the patterns by store, and the tags by key, weighed in characters. */
class Learned {
  readonly patterns = new Lru<string, TagPatterns>(500)
  /**
   * The most recent tags of each key whose tags were guessed wrongly, and of every key of a store whose tags follow no
   * stable pattern (`isIrregular`).
   */
  readonly byKey = new Lru<string, ReadonlyArray<string>>(10_000, 2_000_000, (key, tagKeys) =>
    tagKeys.reduce((sum, { length }) => sum + length, key.length)
  )
}

const learnedBy = ClientContext.slot(() => new Learned())

/**
 * The name under which a key's patterns are kept. A `forSchema` store with an empty prefix has no name, so the
 * start of a key such as `user:7` stands in for the name.
 */
const familyOf = <A, R>({ asked, entries: { name } }: StoreCall<A, R>, key: string): string => {
  if (name.text !== StoreStats.unnamed) return name.text
  const id = asked.idOf(key)
  return typeof id === "string" ? id.slice(0, Math.min(id.indexOf(":") + 1, 100)) : ""
}

/** The keys of the versions of the tags that the options give a key, as far as the tags are known without its value. */
export const named = <A, R>(
  entries: Entries<A, R>,
  { fixedTags, tagsOfKey }: Settings<A>,
  id: unknown
): ReadonlyArray<string> => {
  if (tagsOfKey === undefined) return entries.tagKeys(fixedTags)
  const ofKey = tagsOfKey(id)
  return entries.tagKeys(fixedTags.length === 0 && ofKey.length < 2 ? ofKey : [...new Set([...fixedTags, ...ofKey])])
}

/**
 * Whether a tenant's entry probably ends when a caller without a tenant, such as a job, writes the same key. Such an
 * entry records a version of that key, which counts as a named tag. Only loaded entries do, so none is expected if the
 * client has seen values that tenants have put (`hasWrittenValues`), and no such loaded entry (`hasFollowers`).
 */
const mayDependOnTenantlessKey = <A, R>({ backend, entries }: StoreCall<A, R>): boolean => {
  if (!loadsFollowOutside(entries)) return false
  const { hasFollowers, hasWrittenValues } = StoreUse.of(backend.context, entries.name.text)
  return hasFollowers || !hasWrittenValues
}

export const of = <A, R>(call: StoreCall<A, R>, key: string): Expected => {
  const { asked, entries, settings } = call
  const ofOptions = named(entries, settings, settings.tagsOfKey && asked.idOf(key))
  const own = mayDependOnTenantlessKey(call) ? [...ofOptions, ReservedKeys.versionWithoutNamespace(key)] : ofOptions
  const guessed = guess(call, key)
  return own.length === 0 && guessed.length === 0 ? nothing : { named: own, guessed }
}

const patternsOf = <A, R>(call: StoreCall<A, R>, key: string): TagPatterns | undefined => {
  const { patterns } = learnedBy(call.backend.context)
  return patterns.size === 0 ? undefined : patterns.use(familyOf(call, key))
}

/** What fills the gaps of a pattern: the user's key, and the entry's tenant (`owner`). */
const subjectOf = <A, R>({ asked, entries }: StoreCall<A, R>, key: string): Subject => ({
  id: asked.idOf(key),
  owner: entries.owner,
  isSecret: KeyText.hasDigest(key)
})

const guess = <A, R>(call: StoreCall<A, R>, key: string): ReadonlyArray<string> => {
  const ofStore = mayGuess(call) ? patternsOf(call, key) : undefined
  if (ofStore === undefined) return none
  return learnedBy(call.backend.context).byKey.use(key) ?? ofStore.guess(subjectOf(call, key))
}

export const union = (all: ReadonlyArray<Expected>): Expected => {
  const [named, guessed] = [new Set<string>(), new Set<string>()]
  for (const one of all) for (const key of one.named) named.add(key)
  for (const one of all) for (const key of one.guessed) if (!named.has(key)) guessed.add(key)
  return { named: [...named], guessed: [...guessed] }
}

/** Behind a user's own service around the client, versions are never read with their entries, so a guess is useless. */
const mayGuess = <A, R>({ backend, entries }: StoreCall<A, R>) =>
  backend.wrapper === undefined && entries.format.hasEnvelope

/**
 * Improves later guesses from an entry's real tags, whose versions have the keys `actual`. A right guess confirms the
 * store's patterns. After a wrong one, the patterns learn the tags that were not named, and the key remembers them.
 */
export const learn = <A, R>(
  call: StoreCall<A, R>,
  key: string,
  expected: Expected,
  actual: ReadonlyArray<string> = none
): void => {
  const wasRight = isExactly(expected, actual)
  if ((wasRight && expected.guessed.length === 0) || !mayGuess(call)) return
  const { byKey, patterns } = learnedBy(call.backend.context)
  const family = familyOf(call, key)
  const known = patterns.get(family)
  if (wasRight) {
    if (known === undefined || byKey.get(key) !== undefined) return
    known.confirm()
    if (known.isIrregular) byKey.set(key, expected.guessed)
    return
  }
  const ofOptions = new Set(expected.named)
  const others = actual.filter((one) => !ofOptions.has(one))
  if (known === undefined && others.length === 0) return
  const ofStore = known ?? new TagPatterns()
  if (known === undefined) patterns.set(family, ofStore)
  ofStore.learn(subjectOf(call, key), others)
  if (others.length > maxTags) byKey.delete(key)
  else byKey.set(key, others)
}

/** Whether a load of the key may make the missing versions of guessed tags before it knows that it needs them. */
export const isReliable = <A, R>(call: StoreCall<A, R>, key: string): boolean =>
  patternsOf(call, key)?.isReliable === true

/**
 * Records the outcome of a load whose lookup found no version for some guessed tags. `wasRight` is true if the load
 * needed all of those versions.
 */
export const recordLoad = <A, R>(call: StoreCall<A, R>, key: string, wasRight: boolean): void =>
  patternsOf(call, key)?.recordLoad(wasRight)

/**
 * Whether `actual` has exactly the expected tag keys. `named` and `guessed` both keep the order of the entry's tags, so
 * no set is needed.
 */
const isExactly = ({ guessed, named }: Expected, actual: ReadonlyArray<string>): boolean => {
  if (actual.length !== named.length + guessed.length) return false
  let [ofNamed, ofGuessed] = [0, 0]
  for (const key of actual) {
    if (key === guessed[ofGuessed]) ofGuessed++
    else if (key === named[ofNamed]) ofNamed++
    else return false
  }
  return true
}
