/**
 * The services that are part of a cached query's keys. A result may depend on a service such as the current user, so
 * the keys include every service that any of its loads has read from its caller's context. A service appears in a key
 * as its **fingerprint**, a text that stands for its value. An `AsyncLocalStorage` that a load has read counts as a
 * service too, and this file names each such **storage**.
 *
 * The first value of each service is the **usual** one, and adds nothing to a key. So a service that all callers share,
 * such as an SQL client, costs a hit one look-up, and learning of a service leaves the earlier entries valid.
 */
import * as Context from "effect/Context"
import * as Statement from "effect/sql/Statement"
import { shown } from "../../core/model/shown.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Storage } from "../../tables/observe/AsyncStorage.ts"
import * as AsyncStorage from "../../tables/observe/AsyncStorage.ts"
import * as EffectSql from "../../tables/observe/EffectSql.ts"
import * as Fingerprints from "./Fingerprints.ts"
import * as TracerData from "./TracerData.ts"

/** The name for all services. It is used if single reads cannot be seen, as when a load copies its context. */
export const wholeContext = "*"

/** The keys by which Effect and this package log, trace, schedule and keep time. No result depends on them. */
const plumbing = new RegExp(
  `^(?:effect-ghostdb/|~@?effect/|effect/(?:${[
    "(?:Scheduler|Tracer|References|Logger|Metric|ErrorReporter|reactivity/Reactivity)(?:/.*)?",
    "Supervisor|Scope|Clock|Random|Console|Layer/CurrentMemoMap|Schedule/CurrentMetadata",
    "sql/(?:CurrentTransactionService|SpanPropagationEnabled|Statement/SpanNameGenerator|SqlClient/(?:Begin)?Transaction.*)"
  ].join("|")})$)`
)

export const isPlumbing = (name: string): boolean => plumbing.test(name)

/** Makes a `Context.Key` from a service's name, which is all that a look-up in a context uses. */
export const keyOf = (key: string) => ({ key }) as Context.Key<never, unknown>

/** Storages are numbered as they are first read, so their names mean nothing to another process. */
const [storages, storageNames] = [new Map<string, Storage>(), new Map<Storage, string>()]

/** OpenTelemetry's storage has this fixed name, so that results which depend on it can go to other processes. */
export const ofOpenTelemetry = "OpenTelemetry's context"

export const nameOfStorage = (storage: Storage): string =>
  storageNames.getOrInsertComputed(storage, () => {
    // Unlike `read` below, `peek` is not reported to the running load.
    const isOfTracing = !storages.has(ofOpenTelemetry) && TracerData.isContext(AsyncStorage.peek(storage))
    const name = isOfTracing ? ofOpenTelemetry : `AsyncLocalStorage ${storages.size + 1}`
    storages.set(name, storage)
    return name
  })

export const storageOf = (name: string): Storage | undefined => storages.get(name)

/** A service's name in a message. An `AsyncLocalStorage` has none, so its reader's `location` identifies it. */
export const describe = (name: string, location: string | undefined): string => {
  if (name === wholeContext) return "its context, which it copies"
  if (!storages.has(name)) return `the service ${shown(name)}`
  const what = name === ofOpenTelemetry ? name : "the store of an AsyncLocalStorage"
  return location === undefined ? what : `${what}, which ${location} reads`
}

export const allStorages = (): IteratorObject<Storage> => storages.values()

/**
 * A caller's service. A storage is read from the running code, which must be that caller's. If the caller is another
 * query's load, its context and `AsyncStorage.read` report this look-up, so the service joins that query's keys too.
 */
export const valueOf = (context: Context.Context<never>, key: Context.Key<never, unknown>): unknown => {
  const value = Context.getOrUndefined(context, key)
  if (value === undefined) {
    const storage = storages.get(key.key)
    // A tracer's store is new for each request, so only the program's data in it counts, such as a user or tags.
    return storage && TracerData.of(storage, AsyncStorage.read(storage))
  }
  // This package wraps the statement transformer to observe statements. Only the user's own transformer counts.
  return key.key === Statement.CurrentTransformer.key ? EffectSql.userTransformerOf(value) : value
}

export const fingerprintOf = (context: Context.Context<never>, key: Context.Key<never, unknown>): string => {
  const value = valueOf(context, key)
  if (key.key !== wholeContext) return Fingerprints.ofService(value)
  const isThere = (name: string) => !isPlumbing(name) && valueOf(context, keyOf(name)) !== undefined
  const names = [...Fibers.mapOf(context).keys()].filter(isThere).sort()
  return names.map((name) => `${JSON.stringify(name)}=${fingerprintOf(context, keyOf(name))}`).join()
}

/** Beyond so many services, as when a program makes a service key for each request, the whole context counts. */
const maxServices = 100

export class Services {
  readonly known: Array<{ readonly key: Context.Key<never, unknown>; readonly usual: string }> = []

  learn(names: Iterable<string>, context: Context.Context<never>): void {
    for (const given of names) {
      const isKnown = (name: string) => this.known.some(({ key }) => key.key === name)
      const name = this.known.length < maxServices || isKnown(given) ? given : wholeContext
      if (!isKnown(name)) this.known.push({ key: keyOf(name), usual: fingerprintOf(context, keyOf(name)) })
    }
  }

  /**
   * The prefix of a caller's keys in memory, which lists its services whose values are not the usual ones. No other
   * part of a key can be mistaken for it.
   */
  prefixOf(context: Context.Context<never>): string {
    let text = ""
    for (let at = 0; at < this.known.length; at++) {
      const one = this.known[at]
      const fingerprint = one && fingerprintOf(context, one.key)
      if (fingerprint !== one?.usual) text += `${at}=${fingerprint};`
    }
    return text === "" ? text : `%@${text.length}:${text}`
  }
}
