/** The keys of a store, as texts in the cluster. Processes of all releases must find the same text for a key. */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import type { GhostDBService } from "../model/GhostDBService.js"
import { illegal } from "../model/shown.js"
import * as Withheld from "../telemetry/Withheld.js"
import * as ReservedKeys from "./ReservedKeys.js"
import * as SafeDecode from "./SafeDecode.js"

/**
 * Makes the keys of a store with a schema for them, which no server refuses. A string or a number stands for itself,
 * and need not pass the schema's filters. Any other key is encoded, and it throws if that fails.
 */
export const make = <K, I>(prefix: string, schema: Schema.Schema<K, I>): ((id: K) => string) => {
  const encode = Schema.encode(schema)
  const encoded = (id: K) => {
    const exit = Effect.runSyncExit(SafeDecode.withoutValue(encode(id)))
    if (Exit.isSuccess(exit)) return exit.value
    throw illegal(`a key does not fit its schema: ${Withheld.pretty(exit.cause)}`)
  }
  const start = prefix.toWellFormed()
  return (id) => ReservedKeys.ofUser(`${start}${textOf(isPlain(id) ? id : encoded(id))}`)
}

const isPlain = (key: unknown): key is string | number => typeof key === "string" || typeof key === "number"

/** What a string must not look like to stand for itself: another kind of key, or none. */
const taken = /^(?:["[{]|(?:true|false|null|undefined)?$)/

const textOf = (key: unknown): string =>
  typeof key === "string" && key.isWellFormed() && !taken.test(key) ? key : canonical(key)

/** JSON with its members in order, in which `NaN` and `undefined` do not become `null`. */
const canonical = (part: unknown): string => {
  if (typeof part === "string") return JSON.stringify(part)
  if (part === null || ["number", "boolean", "bigint", "undefined"].includes(typeof part)) return String(part)
  if (Array.isArray(part)) return `[${Array.from(part, canonical).join(",")}]`
  if (typeof part !== "object" || ![Object.prototype, null].includes(Object.getPrototypeOf(part))) {
    // All Maps, for instance, would be one key.
    const kind = Object.prototype.toString.call(part)
    throw illegal(`the schema of a key must encode it as JSON, not as ${kind}`)
  }
  const members = Object.entries(part).filter(([, member]) => member !== undefined)
  const texts = members.map(([name, member]) => `${JSON.stringify(name)}:${canonical(member)}`)
  return `{${texts.sort().join(",")}}`
}

/** Where a store has the function that makes its keys, for the adapters of any copy of the package. */
const id: unique symbol = Symbol.for("effect-ghostdb/StoreKeys")

const factsId: unique symbol = Symbol.for("effect-ghostdb/StoreKeys/facts")

/** What else an adapter must know to store what it has loaded. */
export interface Facts {
  /** The keys of the stamps that can end all entries of the store. */
  readonly stamps: ReadonlyArray<string>
  /** The client of a bound store. */
  readonly client?: GhostDBService | undefined
}

export const carry = <S extends object, K>(store: S, keyOf: (id: K) => string, facts: Facts): S =>
  Object.assign(store, { [id]: keyOf, [factsId]: facts })

export const factsOf = (store: object): Facts => Reflect.get(store, factsId) ?? { stamps: [] }

/** The key of an entry in the cluster; a hand-written store has no prefix. */
export const keyOf = (store: object, key: unknown): string => {
  const own: unknown = Reflect.get(store, id)
  return typeof own === "function" ? own(key) : String(key)
}
