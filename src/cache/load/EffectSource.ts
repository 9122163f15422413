/**
 * Runs the argument of `getOrElse` after a miss: an effect, or a function that makes one from the previous value, which
 * an outdated entry still holds. `Source` is the interface by which the cache loads missing keys, one or many.
 */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as misuse from "../../core/model/misuse.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as ValueCodec from "../codec/ValueCodec.ts"
import * as Entries from "../entry/Entries.ts"
import type { Settings } from "../options/Settings.ts"
import type { Dependencies } from "../tags/Dependencies.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import type { Source, Wanted } from "./LoadSource.ts"

type Argument<A, E, R> = Effect.Effect<A, E, R> | ((previous: Option.Option<A>) => Effect.Effect<A, E, R>)

export class EffectSource<A, E, R> implements Source<A, E, R> {
  /** The key's text on the server. `id` is the key as the user has given it. */
  private readonly key: string
  private readonly id: unknown
  private readonly entries: Entries.Entries<A, R>
  private readonly settings: Settings<A>
  private readonly effect: Argument<A, E, R>
  readonly method = "getOrElse"
  /** The effect loads only one key, so a failure certainly belongs to that key. */
  readonly isOwnFailure = true

  constructor(
    key: string,
    id: unknown,
    entries: Entries.Entries<A, R>,
    settings: Settings<A>,
    effect: Argument<A, E, R>
  ) {
    this.key = key
    this.id = id
    this.entries = entries
    this.settings = settings
    this.effect = effect
  }

  idOf(): unknown {
    return this.id
  }

  /** The list has only this source's key, with what the lookup has found of its old entry. */
  load([one]: ReadonlyArray<Wanted>): Effect.Effect<ReadonlyMap<string, A>, E, R> {
    const { effect, key } = this
    const value = Effect.isEffect(effect) ? effect : this.#fromPrevious(one)
    return Effect.map(value, (value) => new Map([[key, value]]))
  }

  /** Runs the user's function of the previous value. If it reads that value, the new one may be made of it. */
  #fromPrevious(one: Wanted | undefined): Effect.Effect<A, E, R> {
    const { effect, entries, id } = this
    if (one?.previous === undefined) return Effect.suspend(() => callWithPrevious(effect, id, Option.none()))
    const { isOfOtherVersion, json } = one.previous
    // Another schema's value is decoded strictly, which refuses members that this schema would drop.
    const decoded = isOfOtherVersion === true ? entries.decodeStrictly(json) : entries.decode(json)
    return Effect.flatMap(ValueCodec.orNone(decoded), (previous) => {
      let isRead = false
      const loaded = callWithPrevious(effect, id, previous, () => {
        isRead = true
      })
      return Effect.zipWith(loaded, EnclosingLoads.current, (value, loads) => {
        if (!isRead || Option.isNone(previous)) return value
        // The tags of the call's options are not inherited, since the options give the new value its own.
        const ofOptions = new Set(Entries.tagKeysOf(entries, this.settings, [previous.value], id))
        const old = dependenciesOf(one, ofOptions)
        for (const load of loads.filter(EnclosingLoads.isOfStore)) inherit(load, old, previous.value, value)
        return value
      })
    })
  }
}

/** The tags and cached keys that a key's old entry depends on, with those that are stored once for its whole batch. */
const dependenciesOf = ({ compared }: Wanted, except: ReadonlySet<string>): ReadonlyArray<string> => {
  const { shared: ofBatch, tagKeys: own = [] } = compared?.entry ?? {}
  return own.filter((key) => !except.has(key)).concat(ofBatch?.tagKeys ?? [])
}

/**
 * Gives a load the `old` entry's dependencies. If the new value contains part of the previous one, as when it appends
 * to a list, it must still be invalidated by whatever the old items came from. Otherwise the load's own tags, if it has
 * any, replace the old tags, and likewise the cached keys that it has read replace the old ones.
 */
const inherit = <A>({ gained, parts }: Dependencies, old: ReadonlyArray<string>, previous: A, value: A): void => {
  const [hasOwnTags, hasOwnKeys] = [parts.tagKeys.length > 0, parts.innerKeys.length > 0]
  // A load without dependencies of its own inherits all anyway, so its value need not be searched.
  const containsPrevious = gained.size > 0 && hasPartOf(previous, value)
  for (const key of old) {
    const isReplaced = KeyVersion.is(key) ? hasOwnKeys : hasOwnTags
    if (containsPrevious || !isReplaced) gained.add(key)
  }
}

/** Whether a value is the previous one, has one of its members or items, or contains its text. */
const hasPartOf = (previous: unknown, value: unknown): boolean => {
  const partsOf = (whole: unknown): ReadonlyArray<unknown> => {
    if (typeof whole !== "object" || whole === null) return [whole]
    return [whole, ...(whole instanceof Map || whole instanceof Set ? whole.values() : Object.values(whole))]
  }
  const before = new Set(partsOf(previous))
  const hasText = (part: unknown) => typeof part === "string" && typeof previous === "string" && part.includes(previous)
  return partsOf(value).some((part) => before.has(part) || hasText(part))
}

/**
 * Calls the user's function with the previous value. Users mistake that argument for the key, and the compiler lets
 * `${argument}` pass, which would give all keys the same value. So converting the `Option` to a primitive gives the
 * key. `onRead` is called when the function reads the previous value.
 */
const callWithPrevious = <A, E, R>(
  effect: Argument<A, E, R>,
  id: unknown,
  previous: Option.Option<A>,
  onRead?: () => void
): Effect.Effect<A, E, R> => {
  const read = (value: A) => () => {
    onRead?.()
    return value
  }
  const argument: Option.Option<A> = Object.create(Object.getPrototypeOf(previous), {
    ...Object.getOwnPropertyDescriptors(previous),
    ...(Option.isSome(previous) && { value: { enumerable: true, get: read(previous.value) } }),
    [Symbol.toPrimitive]: { value: () => (typeof id === "object" ? String(id) : id) }
  })
  return misuse.effect(
    "getOrElse takes an effect, or a function that returns one",
    typeof effect === "function" ? effect(argument) : effect
  )
}
