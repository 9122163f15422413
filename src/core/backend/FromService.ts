/**
 * The back end of a service that a user has written, or has wrapped around a client. It calls the commands of that
 * service, the **wrapper**, one key at a time.
 *
 * A slow load must not overwrite a newer write. That takes a **fence**, a token by which a server refuses a value if
 * its key was written since, but a wrapper passes on only keys, values and TTLs. So this adapter intercepts the
 * commands that the wrapper sends to clients. For a wrapper that puts a tenant before each key:
 *
 * 1. `get("a")` reaches the client `db` with the key `t1:a`. That **location** is recorded in the read's `Origin`.
 * 2. A fence is taken at that location, and the value is loaded.
 * 3. `put("a")` arrives at the same location, where the adapter adds the fence.
 *
 * If a loaded value is stored in any other way, the adapter warns once. If a read shows no location for its key, its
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
import { perOwner } from "../model/perProcess.ts"
import * as Ring from "../ring/Ring.ts"
import type {
  Backend,
  CommandError,
  Doubt,
  Entry,
  Options,
  Origin,
  Read,
  ReadOptions,
  Results,
  WriteOptions
} from "./Backend.ts"
import * as ClientContext from "./ClientContext.ts"
import { isElsewhere, originOf, withOrigin } from "./ErrorOrigins.ts"
import * as Interception from "./Interception.ts"
import { announce, announcingWrites, hooksOf } from "./Middleware.ts"
import { isOutage } from "./Outage.ts"
import * as ReadGroups from "./ReadGroups.ts"
import * as WarningLog from "./WarningLog.ts"

type KeyLocation = Origin["places"][number]

/** Combines the fences of all locations that one key stands for. Its `text` is that of the first of them. */
interface CombinedFence extends Fence.Fence {
  readonly places?: ReadonlyArray<KeyLocation & { readonly fence: Fence.Fence | undefined }>
}

/** A user's service, and what the adapter has learned about it from its commands. */
interface Adapted {
  readonly service: GhostDBService
  readonly context: ClientContext.ClientContext
  /** The back end of the client whose members the service has copied, as in `{ ...db, get }`. */
  readonly spreads: Backend | undefined
  /** True if the service keeps its values in a client of this package, and false if it keeps them by itself. */
  hasClient: boolean
  /** True once the service has changed a value to or from a client, as by encrypting it. Such values are not shared. */
  rewritesValues: boolean
  /**
   * True once a write has not arrived at any client under a name that ends with its key. No server has then removed the
   * key's version, the small entry beside it whose removal ends the values that were computed from the key.
   */
  leavesVersions: boolean
  /** True once a write has reached no client, or a server that may lack fences. */
  mayLackFences: boolean
}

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
    // A key without an `origin` is read first, only to learn its locations: past near caches (`fresh`), and with an
    // outage as an error (`strict`). If that fails, it gets a broken fence, with which no value is stored.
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
    // A fence holds if its key has not been written since it was taken.
    holds: (fenced, options) => Effect.forEach(fenced, ({ fence }) => holdsEverywhere(fence, options), { concurrency }),
    release: (unused) => releaseAt(unused.flatMap((one) => fencedLocationsOf(one, spreads))),
    count: undefined
  }
  // Until the wrapper has run, it is unknown which entry a write will reach. So lookups and loads whose reads the
  // wrapper has sent to another key or client are not told of the write here. `runWrite` tells them later.
  return announcingWrites(backend, ({ origin }) => isElsewhere(origin))
}

/** The back end that runs a wrapper's command: the client's, or a near cache that answers in its place. */
const backendFor = (options: Options | undefined, backend: Backend): Backend =>
  options?.beneathWrapper?.(backend) ?? backend

/** Sends a write that a wrapper has passed on to the client `backend`, under the key `to`. */
type Send = <A>(backend: Backend, to: string, write: (via: Backend) => Results<A>) => Results<A>

/**
 * Runs `command`, a write of the user's service, and announces it to the key's flights (lookups and loads in progress)
 * whose reads the wrapper has sent to another key or client. Such a flight is told only if the write reaches the same
 * key and client, so that one tenant's write leaves another tenant's load alone. If the write reaches no client, all
 * flights of the key are told.
 */
const runWrite = <A, E>(
  adapted: Adapted,
  key: string,
  options: WriteOptions | undefined,
  interceptor: (send: Send) => Partial<Interception.Interceptor>,
  command: () => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.suspend(() => {
    const { context } = adapted
    // A `fill` stores a loaded value. It changes no data, so it is announced to nobody.
    let isAnnounced = options?.fill !== undefined
    let hasKeptKey = false
    let lacksFences: boolean | undefined
    const send: Send = (backend, to, write) => {
      hasKeptKey ||= String(to).endsWith(key)
      lacksFences ||= backend.mayLackFences?.(String(to)) === true
      // The hook removes a written key's version if the server has left it. Stores set it only on the wrapper's
      // context, so the client behind the wrapper gets it here.
      hooksOf(backend.context).afterWrite ??= hooksOf(context).afterWrite
      const sent = () => write(backendFor(options, backend))
      if (options?.fill !== undefined) return sent()
      isAnnounced = true
      // An inner wrapper announces the write to the same flights, and knows better where it ends up.
      if (to === key && backend.wrapper !== undefined && backend.context === context) return sent()
      const location = JSON.stringify(nameOf({ backend, key: to }))
      return announce(context, [key], options, sent, ({ origin }) => !isElsewhere(origin) || !origin.includes(location))
    }
    const announceToAll = Effect.suspend(() =>
      isAnnounced ? Effect.void : announce(context, [key], options, () => Effect.void)
    )
    const written = Effect.map(callWrapper(context, interceptor(send), command), (answer) => {
      adapted.leavesVersions ||= !hasKeptKey
      adapted.mayLackFences ||= lacksFences ?? true
      return answer
    })
    return Effect.ensuring(written, announceToAll)
  })

const releaseAt = (places: NonNullable<CombinedFence["places"]>): Effect.Effect<void> =>
  Effect.forEach(
    places,
    ({ backend, fence, key }) => (fence === undefined ? Effect.void : backend.release([{ key, fence }])),
    { discard: true }
  )

/**
 * The back ends and keys at which a fence was taken. If the wrapper is served over the network, as a gateway, only a
 * fence's text goes to the remote client, so a fence that comes back has no `places`. It is then released under the
 * same key on `spreads`, the client from which the wrapper was made, as in `{ ...db, get }`.
 */
const fencedLocationsOf = (
  { fence, key }: { readonly key: string; readonly fence: CombinedFence },
  spreads: Backend | undefined
) => fence.places ?? (spreads === undefined ? [] : [{ backend: spreads, key, fence }])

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

/** The current ring of a service, which is empty if the service has none. */
export const ringOf = ({ ring }: GhostDBService): Effect.Effect<Ring.Ring> => ring ?? Effect.succeed(Ring.make([]))

/**
 * Runs a command of the user's service, and intercepts the commands that it sends to clients with the handlers in
 * `changes`. A fiber that outlives the command is not intercepted afterwards.
 */
const callWrapper = <A, E>(
  context: ClientContext.ClientContext,
  changes: Partial<Interception.Interceptor>,
  command: () => Effect.Effect<A, E>
) =>
  Effect.suspend(() => {
    const changed = { ...Interception.direct, ...changes }
    // Whoever waits for the wrapper's background work also waits for the background work of the clients behind it.
    const reached = (backend: Backend) => {
      context.tasks.reach(backend.context.tasks)
      const client = backend.context.behind ?? backend.context
      // A wrapper that has copied no client has no nodes of its own. Code that needs their state looks at `behind`, the
      // client of GhostDB nodes that the wrapper has called last.
      if (context.scope === undefined && client.nodes !== undefined) context.behind = client
      return backend
    }
    const interceptor: Interception.Interceptor = {
      ...changed,
      get: (backend, ...rest) => changed.get(reached(backend), ...rest),
      store: (backend, ...rest) => changed.store(reached(backend), ...rest),
      delete: (backend, ...rest) => changed.delete(reached(backend), ...rest)
    }
    const end = Effect.sync(() => Object.assign(interceptor, Interception.direct))
    return Effect.ensuring(Interception.within(interceptor, command()), end)
  })

/**
 * Runs the wrapper's `get`, and records the reads that it sends to clients, which give the result its origin. What the
 * wrapper's `Option` cannot carry, such as a hit's remaining TTL or a miss's fence, comes from the last client's
 * `answer`.
 */
const read = Effect.fnUntraced(function* (adapted: Adapted, key: string, options: ReadOptions | undefined) {
  const { context, service } = adapted
  const steps: Array<Step> = []
  let answer: Read | undefined
  const get: Interception.Interceptor["get"] = (backend, to) => {
    const step: Step = { backend, key: to }
    steps.push(step)
    return Effect.mapBoth(backendFor(options, backend).get(to, options), {
      onFailure: (error) => {
        if (isOutage(error)) step.innerOrigin = originOf(error)
        return error
      },
      onSuccess: (read) => {
        step.innerOrigin = read.origin
        answer = read
        return read
      }
    })
  }
  const result = yield* Effect.result(callWrapper(context, { get }, () => service.get(key)))
  if (steps.length > 0) adapted.hasClient = true
  else if (Result.isSuccess(result) && Option.isSome(result.success)) adapted.hasClient = false
  const origin = originFrom(adapted, key, steps)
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
 * A back end and key that the wrapper has asked during a read. If that back end leads to another wrapper, as it may
 * beneath `failOpen`, `innerOrigin` says where the read went from there.
 */
interface Step extends KeyLocation {
  innerOrigin?: Origin | undefined
}

/**
 * Where a read has gone. Two reads of a key are about the same entry if their origins have the same `name`, which is
 * empty if the wrapper has changed neither key nor client. The `doubt` is `"bypassed"` if the wrapper has a client but
 * has not asked it, so that no load will fill the entry.
 */
const originFrom = ({ hasClient, spreads }: Adapted, key: string, steps: ReadonlyArray<Step>): Origin => {
  const places: Array<KeyLocation> = steps.map(({ backend, key }) => ({ backend, key }))
  // A wrapper made as `{ ...db, get }` may still write to `db` even if it reads elsewhere, so `db` is added.
  if (spreads !== undefined && !places.some(({ backend }) => backend.context === spreads.context)) {
    places.push({ backend: spreads, key })
  }
  const innerNames = steps.map(({ innerOrigin }) => innerOrigin?.name ?? "").join("")
  const isDirect = places.every((location) => location.key === key && location.backend.context === spreads?.context)
  const name = isDirect && innerNames === "" ? "" : JSON.stringify(places.map(nameOf)) + innerNames
  return { name, places, doubt: steps.length === 0 && hasClient ? "bypassed" : doubtOf(key, steps) }
}

/**
 * Says why it is uncertain which entry a key stands for, or returns undefined if it is certain. That requires that the
 * wrapper has read a key which contains `key`: any other key may hold a setting, such as a feature switch, that all
 * tenants read alike. An inner wrapper must have identified its own entry too, which it has not if it was interrupted.
 */
const doubtOf = (key: string, steps: ReadonlyArray<Step>): Doubt | undefined => {
  for (const { backend, innerOrigin } of steps) {
    if (innerOrigin?.doubt !== undefined) return innerOrigin.doubt
    if (innerOrigin === undefined && backend.wrapper !== undefined) return "unknown"
  }
  return steps.some((step) => String(step.key).includes(key)) ? undefined : "unknown"
}

/** A client's id. All copies of the package share it, since one copy's write is announced to another's loads. */
const clientId = perOwner("clientId", () => crypto.randomUUID())

const nameOf = ({ backend, key }: KeyLocation) => [clientId(backend.context), key]

const combine = (
  places: ReadonlyArray<KeyLocation>,
  fences: ReadonlyArray<Fence.Fence | undefined>
): CombinedFence => ({
  text: fences[0]?.text ?? "",
  places: places.map((location, at) => ({ ...location, fence: fences[at] }))
})

const fencesAt = (
  origin: Origin | undefined,
  isExact: boolean,
  options: Options | undefined
): Effect.Effect<CombinedFence> => {
  const places = origin?.places ?? []
  const asked = Effect.forEach(places, ({ backend, key }) => backend.fences([{ key }], isExact, options))
  return Effect.map(asked, (fences) => combine(places, fences.flat()))
}

const holdsEverywhere = ({ places }: CombinedFence, options: Options | undefined): Effect.Effect<boolean> => {
  if (places === undefined) return Effect.succeed(false)
  const answers = Effect.forEach(places, ({ backend, fence, key }) =>
    backend.holds(fence ? [{ key, fence }] : [], options)
  )
  return Effect.map(answers, (all) => all.flat().every((holds) => holds))
}

/**
 * Runs the wrapper's `put` or `add`, and adds to each write that reaches a client the fence of that location. The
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
      const location =
        fence !== undefined && fence.places === undefined
          ? { fence }
          : fence?.places?.find(
              (location) => location.key === entry.key && location.backend.context === backend.context
            )
      if (location !== undefined) reached.add(location)
      const isSameEntry = location !== undefined || entry.key === key
      adapted.rewritesValues ||= isSameEntry && entry.value !== value
      // A write of any other key is the wrapper's own. It must not pass for the storing of a loaded value (`fill`).
      const passedOptions = isSameEntry ? options : { ...options, fill: undefined }
      // A TTL of 0 asks for a conditional removal. No service takes that, so the wrapper got 1, and 0 is restored here.
      const isRemoval =
        ttl === 0 && (isSameEntry || entry.value === value) && (command === "add" || location?.fence !== undefined)
      const passed = { ...entry, ttl: isRemoval ? 0 : entry.ttl, fence: location?.fence }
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
  if (isRefused || answer === "STORED")
    yield* releaseAt(fence?.places?.filter((location) => !reached.has(location)) ?? [])
  if (isRefused) return "REFUSED"
  if (answer === "STORED" && fence !== undefined && reached.size === 0) yield* WarningLog.warnOnce(context, unfenced)
  return answer !== "STORED" && isTooLarge ? "TOO_LARGE" : answer
})

const unfenced =
  "GhostDB: a service of your own stores loaded values without reaching a client of this package in the same " +
  "fiber, or under another key than it reads. A slow load may then replace what another process has written."
