/**
 * Answers lookups from a near cache in this process, called **memory** here. Each tag has a **version**, a small entry
 * that changes when the tag is expired. Memory answers a key if it has the entry and the current versions of all its
 * tags, which show that the entry is valid. Memory is **consistent** if the servers report each write to it, and a
 * **confirmation** is a round trip which checks that it has heard of all earlier writes.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Memory, ReadOptions } from "../../core/backend/Backend.ts"
import * as ExpectedTags from "../entry/ExpectedTags.ts"
import * as HeldEntries from "../entry/HeldEntries.ts"
import * as Settings from "../options/Settings.ts"
import type { Expected } from "../tags/Prefetched.ts"
import type { Call } from "./Call.ts"
import type { Reply } from "./LookupVerdict.ts"

/** The replies from memory, in the order of the keys. The list is empty if memory may not be used. */
export type Held = ReadonlyArray<Reply | undefined>

const none: Held = []

/** Calls `next` with memory's replies, and the options for reading the other keys. `fiber` is the running one. */
export const consult = <A, E, R, B, F, S>(
  call: Call<A, E, R>,
  fiber: Fiber.Fiber<unknown, unknown>,
  keys: ReadonlyArray<string>,
  next: (held: Held, options: ReadOptions) => Effect.Effect<B, F, S>
): Effect.Effect<B, F, S> => {
  const { backend, entries, readOptions } = call
  const { memory } = backend
  if (memory === undefined || readOptions.fresh === true || keys.length === 0) return next(none, readOptions)
  // Memory may answer this fiber at once ("open"), after a confirmation, or not at all ("closed", as inside a load).
  const access = memory.accessOf(fiber)
  if (access === "open") return next(serve(call, memory, keys), readOptions)
  // A confirmation costs as much as a read, so a call waits for one only if memory has all its keys.
  if (access === "closed" || find(call, memory, keys).includes(undefined)) return next(none, readOptions)
  return Effect.flatMap(memory.confirm(entries.settings.readTimeout), (isConfirmed) =>
    isConfirmed
      ? next(
          serve(call, memory, keys).map((reply) => withNamedTags(call, memory, reply)),
          readOptions
        )
      : next(none, { ...readOptions, fresh: true })
  )
}

const find = <A, E, R>({ backend, entries }: Call<A, E, R>, memory: Memory, keys: ReadonlyArray<string>) => {
  const now = memory.now()
  return keys.map((key) => HeldEntries.find(backend, entries, key, memory, now))
}

/** Finds keys, and counts each entry and each of its tags as a hit of the near cache. */
const serve = <A, E, R>(call: Call<A, E, R>, memory: Memory, keys: ReadonlyArray<string>): Held => {
  const held = find(call, memory, keys)
  let hits = 0
  for (const reply of held) {
    if (reply !== undefined) hits += 1 + (reply._tag === "Found" ? (reply.compared?.entry?.tagKeys.length ?? 0) : 0)
  }
  if (hits > 0) memory.served(hits)
  return held
}

/**
 * The call's options may give a key tags that its entry lacks. This adds their versions to the reply now, while memory
 * is confirmed, since reading them later would need a second confirmation.
 */
const withNamedTags = <A, E, R>(
  { asked, backend, entries, settings }: Call<A, E, R>,
  memory: Memory,
  reply: Reply | undefined
) => {
  if (reply?._tag !== "Found" || !Settings.hasTags(settings)) return reply
  return HeldEntries.withStatesOf(backend, reply, ExpectedTags.named(entries, settings, asked.idOf(reply.key)), memory)
}

/**
 * Runs the read of keys that memory has not answered. It also fetches the versions of the tags that their entries are
 * expected to have: those `named` by the options, and those `guessed` from earlier entries.
 *
 * The versions may still come from memory, unless a load may follow and memory is not consistent. Versions from such a
 * memory may be old, so they would be read from the servers twice more: to check one that differs from the entry's, and
 * for the load.
 */
export const onServers = <A, E, R, B, F>(
  { asked, backend, mayStore }: Call<A, E, R>,
  { guessed, named }: Expected,
  options: ReadOptions,
  read: (options: ReadOptions) => Effect.Effect<B, F>
): Effect.Effect<B, F> => {
  const { memory } = backend
  const mayLoadWithTags = mayStore && asked.method !== "get" && named.length + guessed.length > 0
  return memory !== undefined && !memory.isConsistent && options.fresh !== true && mayLoadWithTags
    ? read({ ...options, skipsMemory: true })
    : read(options)
}
