/** Makes the entries that a store writes: it encodes each value, and adds its expiry and the versions of its tags. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type { ParseError } from "effect/ParseResult"
import * as Random from "effect/Random"
import type { Backend, Entry } from "../../backend/Backend.js"
import type { Json } from "../../model/Json.js"
import * as Eager from "../../runtime/Eager.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { Settings } from "../options/Settings.js"
import * as SeenVersions from "../tags/SeenVersions.js"
import type { Entries } from "./Entries.js"
import * as EntryFormat from "./EntryFormat.js"

/** A value with its key, both as the server has it and as the user gave it. */
export interface Keyed<A> {
  readonly key: string
  readonly id: unknown
  readonly value: A
}

/** What an entry is made of. Times are in milliseconds. */
export interface Content extends Pick<EntryFormat.StoredEntry, "_tag" | "tags" | "took"> {
  readonly json: Json
  readonly lifetime: number
  readonly staleFor: number
}

/** An entry to write, with the JSON of its value. */
export interface Prepared extends SeenVersions.Tagged {
  readonly json: Json
  readonly entry: Entry & { readonly value: Json }
}

/** When values were loaded, and how many milliseconds that took. */
export interface LoadTime {
  /** The values of a `put` have no start, and neither have those of a store without exact expiry. */
  readonly start: SeenVersions.LoadStart | undefined
  readonly took: number
}

export const wrap = <A, R>(
  entries: Entries<A, R>,
  key: string,
  { _tag, json, lifetime, staleFor, tags, took }: Content,
  start: SeenVersions.LoadStart | undefined,
  now: number
): Prepared => {
  const { format } = entries
  const tagKeys = entries.tagKeys(tags)
  const { loadedAt, seen } =
    start === undefined || tagKeys.length === 0 ? SeenVersions.none : SeenVersions.of(start, tagKeys)
  // Untyped code may cache a failure in any store, and as plain JSON it would pass for a value.
  const { write } = _tag === "Value" || format.isExact ? format : EntryFormat.exact
  const value = write({ _tag, json, expiresAt: now + lifetime, loadedAt, seen, tags, took })
  return { json, entry: { key, value, ttl: format.ttl(lifetime, staleFor) }, tagKeys, loadedAt, seen }
}

/**
 * The entries of values, in their order. A value whose TTL is 0 has none. If a function among the settings throws, that
 * is a defect of its value alone.
 */
export const values = <A, R>(
  backend: Backend,
  entries: Entries<A, R>,
  values: ReadonlyArray<Keyed<A>>,
  settings: Settings<A>,
  time: LoadTime
): Effect.Effect<ReadonlyArray<Exit.Exit<Prepared | undefined, ParseError>>, never, R> =>
  Fibers.withCaller((fiber) => {
    const took = settings.refreshAhead > 0 ? Math.max(Math.round(time.took), 1) : 0
    return Eager.flatMap(Eager.results(values.map((one) => contentOf(entries, one, settings, took))), (results) => {
      const contents = results.map((result) => (Either.isLeft(result) ? Exit.fail(result.left) : result.right))
      const tagKeys = contents.flatMap((content) =>
        Exit.isSuccess(content) && content.value !== undefined ? entries.tagKeys(content.value.tags) : []
      )
      const start = tagKeys.length === 0 || !entries.format.isExact ? noStart : startWith(backend, time, tagKeys)
      return Eager.map(start, (start) => {
        const now = Fibers.clockOf(fiber).unsafeCurrentTimeMillis()
        return contents.map((content) =>
          Exit.map(content, (content) => content && wrap(entries, content.key, content, start, now))
        )
      })
    })
  })

const noStart: Effect.Effect<SeenVersions.LoadStart | undefined> = Fibers.succeed(undefined)

/** Some tags are known only from the values, so their versions are read after the load. */
const startWith = (backend: Backend, { start }: LoadTime, tagKeys: ReadonlyArray<string>) =>
  Effect.tap(start === undefined ? SeenVersions.given : Effect.succeed(start), (start) =>
    SeenVersions.complete(backend, start, tagKeys)
  )

const contentOf = <A, R>(
  entries: Entries<A, R>,
  { id, key, value }: Keyed<A>,
  { jitter, lifetimeOf, staleFor, tagsOf }: Settings<A>,
  took: number
): Effect.Effect<Exit.Exit<(Content & { readonly key: string }) | undefined, ParseError>, ParseError, R> => {
  let lifetime: number
  let tags: ReadonlyArray<string>
  try {
    lifetime = lifetimeOf(value, id)
    if (lifetime === 0) return Fibers.succeed(Exit.succeed(undefined))
    tags = tagsOf(value, id)
  } catch (defect) {
    return Fibers.succeed(Exit.die(defect))
  }
  return Eager.flatMap(entries.encode(key, value), (json) =>
    Eager.map(jittered(lifetime, jitter), (lifetime) =>
      Exit.succeed({ _tag: "Value", key, json, lifetime, staleFor, tags, took } as const)
    )
  )
}

/** Shortens a lifetime by a random share, so that entries that were stored together do not expire together. */
const jittered = (lifetime: number, jitter: number): Effect.Effect<number> =>
  jitter === 0 || !Number.isFinite(lifetime)
    ? Fibers.succeed(lifetime)
    : Effect.map(Random.next, (random) => Math.max(lifetime * (1 - jitter * random), 1))
