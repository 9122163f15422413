/**
 * Builds the public `GhostDB` service from a back end, and finds the back end behind any service. A **wrapper** is a
 * service that a user has written around a client, as in `{ ...db, get }`. Its members must not be bypassed, so its
 * back end is an adapter that calls them.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Option from "effect/Option"
import * as Result from "effect/Result"
import { toOption, toStoreResult, type Written } from "../model/Answer.ts"
import type { DeleteResult, GhostDBService, StoreResult } from "../model/GhostDBService.ts"
import type { Json } from "../model/Json.ts"
import * as JsonLosses from "../model/JsonLosses.ts"
import { checkTtl } from "../model/misuse.ts"
import { perProcess } from "../model/perProcess.ts"
import { Ttl } from "../model/Ttl.ts"
import * as CallerIdentity from "../runtime/CallerIdentity.ts"
import { type Backend, type KeyResult, type Read, type Results, version } from "./Backend.ts"
import * as Batch from "./Batch.ts"
import * as FailOpen from "./FailOpen.ts"
import * as FromService from "./FromService.ts"
import * as Interception from "./Interception.ts"
import { announcingWrites } from "./Middleware.ts"
import * as OldValues from "./OldValues.ts"
import * as ReservedKeys from "./ReservedKeys.ts"

const id = Symbol.for(`effect-ghostdb/${version}`)

/**
 * The hidden member in which a service from {@link make} keeps its back end and its original members. A wrapper that is
 * made as `{ ...db, get }` copies it.
 */
interface WithBackend {
  readonly [id]?: { readonly backend: Backend; readonly members: GhostDBService }
}

export const ofClient = (
  parts: Omit<Backend, "failsOpen" | "isNear">,
  options: { readonly failOpen: boolean }
): GhostDBService => {
  const backend = announcingWrites({ ...parts, failsOpen: false, isNear: false })
  return make(options.failOpen ? FailOpen.failOpen(backend) : backend)
}

export const make = (backend: Backend): GhostDBService => {
  const store = (command: "put" | "add", key: string, value: unknown, ttl: Ttl) => {
    const stored = intercepted((via) => {
      JsonLosses.check(key, value)
      const written = via.store(backend, command, { key, value, ttl })
      // A failed `put` removes the old value. But if a store has sent it through a wrapper, the store decides that: the
      // `put` may come from a load, whose failure must leave the old value.
      return command === "put" && via === Interception.direct ? replacing(backend, [key], written) : written
    })
    const result = Effect.map(Batch.only(stored), toStoreResult)
    return ttl === Ttl.forever ? result : checkTtl(command, key, ttl, result)
  }
  const members: GhostDBService = {
    ...backend.admin,
    get: (key) => Effect.withFiber((fiber) => read(backend, key, fiber)),
    put: (key, value, ttl = Ttl.forever) => store("put", key, value, ttl),
    add: (key, value, ttl = Ttl.forever) => store("add", key, value, ttl),
    delete: (key) => Batch.only(intercepted((via) => via.delete(backend, key)))
  }
  const service: GhostDBService & WithBackend = { ...members, [id]: { backend, members } }
  return service
}

const toAnswer = (read: Read) => Effect.succeed(toOption(read))

const read = (backend: Backend, key: string, fiber: Fiber.Fiber<unknown, unknown>) => {
  if (Interception.of(fiber) !== undefined)
    return Effect.flatMap(
      intercepted((via) => via.get(backend, key)),
      toAnswer
    )
  const held = backend.peek?.(key, fiber)
  return held === undefined ? Effect.flatMap(backend.get(key), toAnswer) : toAnswer(held)
}

/** This is `service.get` for a caller that has its fiber at hand, which saves the hot path a step. */
export const get = (
  service: GhostDBService & WithBackend,
  key: string,
  fiber: Fiber.Fiber<unknown, unknown>
): ReturnType<GhostDBService["get"]> => {
  const original = service[id]
  return original?.members !== undefined && service.get === original.members.get
    ? read(original.backend, key, fiber)
    : service.get(key)
}

/**
 * Runs a command through the fiber's interceptor, if there is one. A wrapper passes on only a key, a value and a TTL,
 * so the adapter that calls it leaves an interceptor, which adds a store's other options again. The command itself runs
 * without the interceptor, since what middleware sends to other services is not part of the wrapper's call.
 */
const intercepted = <A, E>(command: (via: Interception.Interceptor) => Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.flatMap(Interception.current, (via) =>
    via === undefined ? command(Interception.direct) : Interception.within(undefined, command(via))
  )

/** Makes a `put` of these keys remove each old value that it has failed to replace. */
const replacing = (backend: Backend, keys: ReadonlyArray<string>, put: Results<Written>): Results<Written> =>
  Effect.flatMap(put, (results) => {
    const oldValueIndexes = results.flatMap((result, at) => (OldValues.isLeft(backend, result) ? at : []))
    return OldValues.remove(backend, keys, oldValueIndexes, results)
  })

const adapters = perProcess("Service/adapters", () => new WeakMap<GhostDBService, Backend>())

/**
 * Finds the back end of a service. If a user has written or replaced any member, the original back end would bypass
 * that member, so the service gets an adapter that calls it.
 */
export const backendOf = (service: GhostDBService & WithBackend): Backend => {
  const original = service[id]
  // A mock, such as that of `Layer.mock`, may answer for every member with a stub.
  if (original?.members !== undefined && isUnchanged(service, original.members)) return original.backend
  const adapter = adapters.get(service) ?? FromService.make(service, original?.backend)
  adapters.set(service, adapter)
  return adapter
}

/**
 * Names the group of callers whose requests may form a batch. A batch runs with the services of its first request, and
 * a wrapper may take a tenant's name from those services. So behind a wrapper, only callers with the same services form
 * a batch. `caller` gives the name that `CallerIdentity` has for the caller's services.
 */
export const groupOf = (service: GhostDBService, caller: () => string): string =>
  backendOf(service).wrapper === undefined
    ? CallerIdentity.nameOf(service)
    : `${CallerIdentity.nameOf(service)} ${caller()}`

const isUnchanged = (service: GhostDBService, members: GhostDBService): boolean =>
  service.get === members.get &&
  service.put === members.put &&
  service.add === members.add &&
  service.delete === members.delete &&
  service.flush === members.flush &&
  service.ping === members.ping &&
  service.nodeSize === members.nodeSize &&
  service.leader === members.leader &&
  service.getSnitchMetrics === members.getSnitchMetrics &&
  service.getWatchdogMetrics === members.getWatchdogMetrics &&
  service.topology === members.topology &&
  service.ring === members.ring

const failingOpen = new WeakMap<GhostDBService, GhostDBService>()

/** Makes a service fail open. The result is kept, because only callers of the same back end share loads. */
export const failOpen = (service: GhostDBService): GhostDBService => {
  const open = failingOpen.get(service) ?? make(FailOpen.failOpen(backendOf(service)))
  failingOpen.set(service, open)
  return open
}

// The commands on many keys are no members of the service, so that a wrapper's `get` affects `getMany` too.

type ByKey<A> = Effect.Effect<ReadonlyMap<string, KeyResult<A>>>

export const getMany = (backend: Backend, keys: Iterable<string>): ByKey<Option.Option<Json>> => {
  const distinct = Batch.distinctKeys(keys)
  return Effect.map(backend.getMany(distinct.map(ReservedKeys.ofUser)), (results) =>
    Batch.zip(
      distinct,
      results.map((result) => Result.map(result, toOption))
    )
  )
}

export const storeMany = (
  backend: Backend,
  command: "put" | "add",
  pairs: Iterable<readonly [key: string, value: unknown]>,
  ttl: Ttl = Ttl.forever
): ByKey<StoreResult> => {
  const distinct = Batch.distinctEntries(command, pairs)
  const entries = Array.from(distinct, ([key, value]) => ({ key: ReservedKeys.ofUser(key), value, ttl }))
  // Behind a user's wrapper, the values are not checked for JSON losses here: the wrapped service checks each of them.
  if (backend.wrapper === undefined) for (const { key, value } of entries) JsonLosses.check(key, value)
  const [keys, written] = [entries.map(({ key }) => key), backend[command](entries)]
  return Effect.map(command === "put" ? replacing(backend, keys, written) : written, (results) =>
    Batch.zip(
      distinct.keys(),
      results.map((result) => Result.map(result, toStoreResult))
    )
  )
}

export const deleteMany = (backend: Backend, keys: Iterable<string>): ByKey<DeleteResult> => {
  const distinct = Batch.distinctKeys(keys)
  return Effect.map(backend.delete(distinct.map(ReservedKeys.ofUser)), (results) => Batch.zip(distinct, results))
}
