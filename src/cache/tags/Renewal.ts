/**
 * Lets tag versions outlive the entries that record them. A version is written again with a later end, in the
 * background. That write is fenced, since it would otherwise undo an `expireTags` that came between.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Backend, FillKind } from "../../backend/Backend.js"
import * as ClientContext from "../../backend/ClientContext.js"
import * as Fill from "../flight/Fill.js"
import * as TagState from "./TagState.js"
import * as TagVersions from "./TagVersions.js"

/**
 * A version lives three times as long as the entry that needs it, so that most later entries find it long enough. Its
 * shortest life lets it outlast a slow load of a short-lived entry.
 */
export const lifetimeFor = (entryLifetime: number): number => Math.max(3 * entryLifetime, TagVersions.shortestLife)

/** An entry that has recorded the version is used until this time, in milliseconds since 1970. */
export interface Need {
  readonly key: string
  readonly version: TagState.Version
  readonly until: number
}

/** The renewals under way, by the names of their versions, so that a burst of misses starts one. */
const underWay = /* @__PURE__ */ ClientContext.slot(() => new Map<string, Need>())

/** Starts to renew versions that would end before their entries. The needs have distinct keys. */
export const start = (backend: Backend, needs: Iterable<Need>): Effect.Effect<void> =>
  Effect.suspend(() => {
    const running = underWay(backend.context)
    const own = [...needs].filter(({ until, version }) => (running.get(TagState.nameOf(version))?.until ?? 0) < until)
    if (own.length === 0) return Effect.void
    for (const need of own) {
      // A server keeps a version a minute beyond its end, which covers the entries that follow meanwhile.
      running.set(TagState.nameOf(need.version), { ...need, until: need.until + 10_000 })
    }
    const end = Effect.sync(() => own.forEach(({ version }) => running.delete(TagState.nameOf(version))))
    // A fill of the kind "replace" breaks the fence of another renewal, which could otherwise write an earlier end. But a
    // fallback node would report it to the owner as a write, and so end the owner's version. There the kind is "load".
    const onFallback = own.filter(({ version }) => TagState.isOnFallback(version))
    const onOwner = own.filter(({ version }) => !TagState.isOnFallback(version))
    const both = Effect.zipRight(renew(backend, onOwner, "replace"), renew(backend, onFallback, "load"))
    return backend.context.forkWrite(Effect.ensuring(both, end))
  }).pipe(Effect.uninterruptible)

const renew = Effect.fnUntraced(function* (backend: Backend, needs: ReadonlyArray<Need>, kind: FillKind) {
  let open = needs
  for (let attempt = 0; attempt < TagVersions.attempts && open.length > 0; attempt++) {
    open = yield* Fill.run(backend, open, { kind, isExact: false }, (fill) => write(backend, open, fill))
  }
})

/** Returns the needs whose write was refused. A server without fences gets none. */
const write = Effect.fnUntraced(function* (backend: Backend, needs: ReadonlyArray<Need>, fill: Fill.Fill) {
  const fenced = needs.filter(({ key }) => fill.isFenced(key))
  const keys = fenced.map(({ key }) => key)
  const states = yield* TagVersions.read(backend, keys, true)
  const now = yield* Clock.currentTimeMillis
  const entries = fenced.flatMap(({ key, until, version }) => {
    const state = states.get(key)
    if (state?._tag !== "Version" || !TagState.isSameBase(state, version) || state.until >= until) return []
    return TagVersions.entryOf(key, { ...state, until: now + lifetimeFor(Math.max(until - now, 0)) }, now)
  })
  const answers = yield* fill.store(entries, { strict: true })
  return fenced.filter(({ key }) => {
    const answer = answers.get(key)
    return answer !== undefined && Either.isRight(answer) && answer.right === "REFUSED"
  })
})
