/**
 * A cached query's result may depend on the services that it reads from its caller's context, such as the current user,
 * so they are part of its key. This file computes that part for a **shared** entry: one that `layerShared` stores on
 * the cache servers, for all processes. Other processes must be able to compare it, so an object's identity cannot
 * serve. Data counts by its content, and a database's client by its role and its database.
 *
 * Any other service, such as one with methods, is **opaque**. It must be the layer's own, or have been built together
 * with the layer, since one that a request provides could be any user's. Otherwise the result stays in the process.
 *
 * A process learns which services a query reads by watching it run, or from another process's entry.
 */
import * as Context from "effect/Context"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as ValueKinds from "../../cache/codec/ValueKinds.ts"
import * as Sha256 from "../../core/model/Sha256.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as Fingerprints from "./Fingerprints.ts"
import * as Services from "./Services.ts"

/** Both members are hashes, since services hold personal data. */
export interface SharedKey {
  /**
   * Is appended to the entry's key. It covers only the services that are plain data, so that a process finds the entry
   * even before it has learned that the query reads a client.
   */
  readonly suffix: string
  /** Covers all services. It is stored inside the entry, which serves only callers with the same digest. */
  readonly digest: string
}

const has = (value: unknown, ...names: ReadonlyArray<string>) =>
  names.every((name) => Predicate.hasProperty(value, name))

/**
 * The options of a database's client, or undefined for any other value. It looks through Drizzle (`$client`), and
 * recognizes, in this order: Effect's `SqlClient`, a pool of node-postgres, postgres.js, and a client of node-postgres.
 */
const optionsOf = (value: unknown): Readonly<Record<string, unknown>> | undefined => {
  const client = Object(Object(value).$client ?? value)
  if (has(client, "withTransaction", "reserve", "unsafe")) return { ...client.config }
  if (has(client, "query", "connect", "totalCount") || has(client, "unsafe", "begin")) return client.options
  return has(client, "query", "connect") ? client.connectionParameters : undefined
}

/** The options that decide which database a client reaches, and as which role. */
const identifying = [
  "host",
  "user",
  "username",
  "database",
  "options",
  "startupOptions",
  "startupParameters",
  "connection"
]

/** A text for a client's database and role, without its password. It is undefined for any other value. */
const ofClient = (value: unknown): string | undefined => {
  const options = optionsOf(value)
  if (options === undefined) return undefined
  const url = URL.parse(
    String(Redacted.isRedacted(options.url) ? Redacted.value(options.url) : options.connectionString)
  )
  const parts = [url?.hostname, url?.username, url?.pathname, url?.search, ...identifying.map((name) => options[name])]
  return JSON.stringify(parts, (name, part) => (name === "application_name" ? undefined : part))
}

/** Whether a value is itself a `Schema.Class` or a `Data.Class`, which processes can compare by its name. */
const isDataClass = (value: WeakKey): value is () => void =>
  typeof value === "function" &&
  (Schema.isSchema(value) || ValueKinds.isOfDataClass(Object.create(value.prototype ?? {})))

/** Whether a name means the same in all processes. Besides a service, it may name an `AsyncLocalStorage`. */
const isComparable = (name: string): boolean => {
  const isKnownStorage = Services.storageOf(name) !== undefined
  // Only this storage has a fixed name. If another process's entry names it, this one may not have found it yet.
  if (name === Services.ofOpenTelemetry) return isKnownStorage
  return !isKnownStorage && name !== Services.wholeContext
}

/** An opaque service still counts by its own data members, since two processes may build it for two tenants. */
const ofOpaque = (part: WeakKey, service: unknown): string =>
  Fingerprints.of(part === service ? Object.entries(part) : [], () => "")

/** The name of a service that no other process could compare, for which a result is not shared. */
export type Incomparable = string

export class SharedKeys {
  /** The context in which the layer was built. */
  readonly #own: Context.Context<never>
  /** The services that are known to be the same for all callers. */
  readonly #common = new WeakSet<object>()

  constructor(own: Context.Context<never>) {
    this.#own = own
  }

  of(names: ReadonlyArray<string>, context: Context.Context<never>): SharedKey | Incomparable {
    const [data, all]: [Array<string>, Array<string>] = [[], []]
    for (const name of [...names].sort()) {
      if (!isComparable(name)) return name
      const value = Services.valueOf(context, Services.keyOf(name))
      if (value === undefined) continue
      let [hasClient, isOpaque] = [false, false]
      const identify: Fingerprints.Identify = (part) => {
        if (isDataClass(part)) return part.name
        const client = ofClient(part)
        hasClient ||= client !== undefined
        isOpaque ||= client === undefined
        return client ?? ofOpaque(part, value)
      }
      const text = JSON.stringify([name, Fingerprints.of(value, identify)])
      if (isOpaque && !this.#isCommon(name, Object(value))) return name
      all.push(text)
      if (!isOpaque && !hasClient) data.push(text)
    }
    return { suffix: data.length === 0 ? "" : `@${Sha256.hex(data.join())}`, digest: Sha256.hex(all.join()) }
  }

  /** Whether a service is in the layer's own context, or is the only one of its name that was built with the layer. */
  #isCommon(name: string, value: object): boolean {
    if (this.#common.has(value)) return true
    const valueIn = (context: Context.Context<never>) => Context.getOrUndefined(context, Services.keyOf(name))
    const built = new Set(EffectInternals.builtBy(Context.getOrUndefined(this.#own, Layer.CurrentMemoMap)).map(valueIn))
    built.delete(undefined)
    if (valueIn(this.#own) === value || (built.size === 1 && built.has(value))) this.#common.add(value)
    return this.#common.has(value)
  }
}
