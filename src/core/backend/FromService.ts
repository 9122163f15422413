/**
 * The back end of a service that a user has written, or has wrapped around a client. It calls the commands of that
 * service, the **wrapper**, one key at a time.
 *
 * A slow load must not overwrite a newer write. That takes a **fence**, a token by which a server refuses a value if
 * its key was written since, but a wrapper passes on only keys, values and TTLs. So this adapter intercepts the
 * commands that the wrapper sends to clients. For a wrapper that puts a tenant before each key:
 *
 * 1. `get("a")` reaches the client `db` with the key `t1:a`. That **place** is recorded in the read's `Origin`.
 * 2. A fence is taken at that place, and the value is loaded.
 * 3. `put("a")` arrives at the same place, where the adapter adds the fence.
 *
 * If a loaded value is stored in any other way, the adapter warns once. If a read shows no place for its key, its
 * callers share no result.
 */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { Hit, Miss } from "../model/Answer.ts"
import * as Fence from "../model/Fence.ts"
import type { GhostDBService } from "../model/GhostDBService.ts"
import type { Json, Storable } from "../model/Json.ts"
import * as Ring from "../ring/Ring.ts"
import type {
  Backend,
  CommandError,
  Doubt,
  Entry,
  Origin,
  Read,
  ReadOptions,
  Results,
  WriteOptions
} from "./Backend.ts"
import * as ClientContext from "./ClientContext.ts"
import { isElsewhere, originOf, withOrigin } from "./ErrorOrigins.ts"
import type * as Interception from "./Interception.ts"
import { announcingWrites } from "./Middleware.ts"
import { isOutage } from "./Outage.ts"
import * as ReadGroups from "./ReadGroups.ts"
import * as WarningLog from "./WarningLog.ts"
import { type Adapted, backendFor, callWrapper, nameOf, runWrite, type Send } from "./WrapperCalls.ts"
import {
  type CombinedFence,
  combine,
  fencedPlacesOf,
  fencesAt,
  holdsEverywhere,
  type Place,
  releaseAt
} from "./WrapperFences.ts"

const concurrency = 128

const each = <I, A>(items: ReadonlyArray<I>, command: (item: I) => Effect.Effect<A, CommandError>): Results<A> =>
  Effect.forEach(items, (item) => Effect.result(command(item)), { concurrency: items.length > 1 ? concurrency : 1 })

/** `spreads` is the back end of the client that the service has copied, as in `{ ...db, get }`. */
export const make = (service: GhostDBService, spreads: Backend | undefined): Backend => {
  const context = spreads?.context ?? ClientContext.standalone()
  const adapted: Adapted = {
    service,
    context,
    spreads,
    hasClient: spreads !== undefined,
    rewritesValues: false,
    leavesVersions: false,
    mayLackFences: false
  }
  const get = (key: string, options?: ReadOptions) => read(adapted, key, options)
  const backend: Backend = {
    context,
    admin: adminOf(service),
    failsOpen: spreads?.failsOpen ?? false,
    isNear: spreads?.isNear ?? false,
    sharesValues: spreads?.sharesValues,
    rewritesValues: () => adapted.rewritesValues || spreads?.rewritesValues?.() === true,
    leavesVersion: () => adapted.leavesVersions,
    mayLackFences: () => adapted.mayLackFences,
    wrapper: { spreads },
    locate: spreads?.locate,
    connect: spreads?.connect,
    get,
    getMany: (keys, options) => ReadGroups.readingInForks(each(keys, (key) => get(key, options))),
    put: (entries, options) => each(entries, (entry) => store(adapted, "put", entry, options)),
    add: (entries, options) => each(entries, (entry) => store(adapted, "add", entry, options)),
    delete: (keys, options) =>
      each(keys, (key) =>
        runWrite(
          adapted,
          key,
          options,
          (send) => ({
            delete: (backend, to) =>
              send(backend, to, (via) => via.delete([to], to === key ? options : { ...options, fill: undefined }))
          }),
          () => service.delete(key)
        )
      ),
    // A key without an `origin` is read first, only to learn its places: past near caches (`fresh`), and with an outage
    // as an error (`strict`). If that fails, it gets a broken fence, with which no value is stored.
    fences: (keys, isExact, options) =>
      Effect.forEach(
        keys,
        ({ key, origin }) =>
          origin === undefined
            ? Effect.matchEffect(get(key, { ...options, fresh: true, strict: true }), {
                onFailure: () => Effect.succeed(Fence.broken),
                onSuccess: ({ origin }) => fencesAt(origin, isExact, options)
              })
            : fencesAt(origin, isExact, options),
        { concurrency }
      ),
    holds: (fenced, options) => Effect.forEach(fenced, ({ fence }) => holdsEverywhere(fence, options), { concurrency }),
    release: (unused) => releaseAt(unused.flatMap((one) => fencedPlacesOf(one, spreads))),
    count: undefined
  }
  // Until the wrapper has run, it is unknown which entry a write will reach. So lookups and loads whose reads the
  // wrapper has sent to another key or client are not told of the write here. `runWrite` tells them later.
  return announcingWrites(backend, ({ origin }) => isElsewhere(origin))
}

/**
 * The members of a service that take no key. A service may be an instance of a class, whose members a spread would
 * lose. Each member is read only when it is used, since it may be a getter, and a mock's getter may throw.
 */
const adminOf = (service: GhostDBService): Backend["admin"] => ({
  flush: Effect.suspend(() => service.flush),
  ping: Effect.suspend(() => service.ping),
  nodeSize: (node) => service.nodeSize(node),
  leader: Effect.suspend(() => service.leader),
  getSnitchMetrics: Effect.suspend(() => service.getSnitchMetrics),
  getWatchdogMetrics: Effect.suspend(() => service.getWatchdogMetrics),
  topology: Stream.suspend(() => service.topology),
  ring: Effect.suspend(() => ringOf(service))
})

export const ringOf = ({ ring }: GhostDBService): Effect.Effect<Ring.Ring> => ring ?? Effect.succeed(Ring.make([]))

/**
 * Runs the wrapper's `get`, and records the reads that it sends to clients, which give the result its origin. What the
 * wrapper's `Option` cannot carry, such as a hit's remaining TTL or a miss's fence, comes from the last client's
 * `answer`.
 */
const read = Effect.fnUntraced(function* (adapted: Adapted, key: string, options: ReadOptions | undefined) {
  const { context, service } = adapted
  const visited: Array<Visited> = []
  let answer: Read | undefined
  const get: Interception.Interceptor["get"] = (backend, to) => {
    const place: Visited = { backend, key: to }
    visited.push(place)
    return Effect.mapBoth(backendFor(options, backend).get(to, options), {
      onFailure: (error) => {
        if (isOutage(error)) place.innerOrigin = originOf(error)
        return error
      },
      onSuccess: (read) => {
        place.innerOrigin = read.origin
        answer = read
        return read
      }
    })
  }
  const result = yield* Effect.result(callWrapper(context, { get }, () => service.get(key)))
  if (visited.length > 0) adapted.hasClient = true
  else if (Result.isSuccess(result) && Option.isSome(result.success)) adapted.hasClient = false
  const origin = originFrom(adapted, key, visited)
  if (Result.isFailure(result)) {
    return yield* Effect.fail(isOutage(result.failure) ? withOrigin(result.failure, origin) : result.failure)
  }
  const found = result.success
  if (Option.isSome(found)) {
    const hit = answer?._tag === "Hit" ? answer : undefined
    adapted.rewritesValues ||= hit?.value !== found.value
    const decoded = hit?.value === found.value ? hit.decoded : undefined
    return Object.assign(new Hit(found.value, hit?.timeLeft), { origin, decoded })
  }
  const { places } = origin
  const miss = answer?._tag === "Miss" ? answer : undefined
  const fence = places.length === 1 ? miss?.fence : undefined
  return Object.assign(new Miss(fence && combine(places, [fence])), { origin, isOutage: miss?.isOutage })
})

/**
 * A place that the wrapper has asked during a read. If its back end leads to another wrapper, `innerOrigin` says where
 * the read went from there.
 */
interface Visited extends Place {
  innerOrigin?: Origin | undefined
}

/**
 * Where a read has gone. Two reads of a key are about the same entry if their origins have the same `name`, which is
 * empty if the wrapper has changed neither key nor client. The `doubt` is `"bypassed"` if the wrapper has a client but
 * has not asked it, so that no load will fill the entry.
 */
const originFrom = ({ hasClient, spreads }: Adapted, key: string, visited: ReadonlyArray<Visited>): Origin => {
  const places: Array<Place> = visited.map(({ backend, key }) => ({ backend, key }))
  // A wrapper made as `{ ...db, get }` may still write to `db` even if it reads elsewhere, so `db` is added.
  if (spreads !== undefined && !places.some(({ backend }) => backend.context === spreads.context)) {
    places.push({ backend: spreads, key })
  }
  const innerNames = visited.map(({ innerOrigin }) => innerOrigin?.name ?? "").join("")
  const isDirect = places.every((place) => place.key === key && place.backend.context === spreads?.context)
  const name = isDirect && innerNames === "" ? "" : JSON.stringify(places.map(nameOf)) + innerNames
  return { name, places, doubt: visited.length === 0 && hasClient ? "bypassed" : doubtOf(key, visited) }
}

/**
 * It is certain which entry a key stands for only if the wrapper has read a key which contains `key`: any other key may
 * hold a setting, such as a feature switch, that all tenants read alike. An inner wrapper must have identified its own
 * entry too, which it has not if it was interrupted.
 */
const doubtOf = (key: string, visited: ReadonlyArray<Visited>): Doubt | undefined => {
  for (const { backend, innerOrigin } of visited) {
    if (innerOrigin?.doubt !== undefined) return innerOrigin.doubt
    if (innerOrigin === undefined && backend.wrapper !== undefined) return "unknown"
  }
  return visited.some((place) => String(place.key).includes(key)) ? undefined : "unknown"
}

/**
 * Runs the wrapper's `put` or `add`, and adds to each write that reaches a client the fence of that place. The
 * wrapper's own answer cannot say `REFUSED` or `TOO_LARGE`, so those are taken from the clients' answers.
 */
const store = Effect.fnUntraced(function* (
  adapted: Adapted,
  command: "put" | "add",
  { fence, key, ttl, value }: Entry & { readonly fence?: CombinedFence | undefined },
  options: WriteOptions | undefined
) {
  const { context, service } = adapted
  let isRefused = false
  let isTooLarge = false
  const reached = new Set<object>()
  const intercept =
    (send: Send): Interception.Interceptor["store"] =>
    (backend, command, entry) => {
      // A fence without `places` comes from an outage or a gateway's client, and goes with every put of the wrapper.
      const place =
        fence !== undefined && fence.places === undefined
          ? { fence }
          : fence?.places?.find((one) => one.key === entry.key && one.backend.context === backend.context)
      if (place !== undefined) reached.add(place)
      const isSameEntry = place !== undefined || entry.key === key
      adapted.rewritesValues ||= isSameEntry && entry.value !== value
      // A write of any other key is the wrapper's own. It must not pass for the storing of a loaded value (`fill`).
      const passedOptions = isSameEntry ? options : { ...options, fill: undefined }
      // A TTL of 0 stores nothing, and makes a fenced put a conditional removal. No service takes it, so the wrapper
      // got 1. The 0 is restored on the entry that the wrapper has made of the caller's, if the client takes it there.
      const takesZero = command === "add" || place?.fence !== undefined
      const hadZero = ttl === 0 && (isSameEntry || entry.value === value)
      const passed = { ...entry, ttl: hadZero && takesZero ? 0 : entry.ttl, fence: place?.fence }
      const sent = send(backend, entry.key, (via) => via[command]([passed], passedOptions))
      return Effect.map(sent, (results) => {
        const written = results[0] && Result.getOrUndefined(results[0])
        isRefused ||= isSameEntry && written === "REFUSED"
        // `TOO_LARGE` counts under any key: without a fence, a put whose key the wrapper has changed cannot be matched.
        isTooLarge ||= written === "TOO_LARGE"
        return results
      })
    }
  // The cast is safe, because the caller has checked that the value is JSON.
  const answer = yield* runWrite(
    adapted,
    key,
    options,
    (send) => ({ store: intercept(send) }),
    () => service[command]<Json>(key, value as Storable<Json>, ttl === 0 ? 1 : ttl)
  )
  // After `REFUSED` or `STORED`, the caller regards its fence as used and does not release it. So the fences of the
  // keys that the wrapper has read but not written are released here.
  if (isRefused || answer === "STORED") yield* releaseAt(fence?.places?.filter((place) => !reached.has(place)) ?? [])
  if (isRefused) return "REFUSED"
  if (answer === "STORED" && fence !== undefined && reached.size === 0) yield* WarningLog.warnOnce(context, unfenced)
  return answer !== "STORED" && isTooLarge ? "TOO_LARGE" : answer
})

const unfenced =
  "GhostDB: a service of your own stores loaded values without reaching a client of this package in the same " +
  "fiber, or under another key than it reads. A slow load may then replace what another process has written."
