/**
 * For tests with `GhostDB.audited`: finds a caller who changes a value that a near cache with `shareValues` gives to
 * all callers. The first reads of a key still get copies, and few tests read more often. So the plain data of each copy
 * is frozen, and its class instances, which cannot be frozen, are checked for changes at the end of the test.
 */

import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { Json } from "../../core/model/Json.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { perOwner } from "../../core/model/perProcess.ts"
import { shown } from "../../core/model/shown.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { isOfJson } from "../codec/ValueKinds.ts"
import type { Entries } from "../entry/Entries.ts"
import type { Asked } from "../lookup/Asked.ts"
import type { Call, Delivery, OnValue } from "../lookup/Call.ts"
import * as Audited from "./Audited.ts"
import * as Compare from "./Compare.ts"
import * as ValueSnapshot from "./ValueSnapshot.ts"

type Check = () => ReadonlyArray<Error>

/** The checks of the latest values that each test has read. Those read while no test ran are under their client. */
const checksOf = perOwner("Auditing/shared values", () => new Lru<object, Check>(10_000))

const findingsOf = (owner: Audited.Test | Audited.Audited) => [...checksOf(owner)].flatMap(([, check]) => check())

/** For each call (its `asked`) and key, the function that waits for an audit to run the call's load again. */
const awaitingReload = new WeakMap<Asked, Map<string, (fresh: unknown) => void>>()

/** The function that a call must tell of each value it delivers, if the client shares values and is audited. */
export const watcherOf = (backend: Backend): OnValue | undefined =>
  backend.sharesValues === true && Audited.auditedOf(backend.context) !== undefined ? watch : undefined

/**
 * Whether a near cache would answer this call with a shared value, once it holds the entry. It answers no read inside a
 * load. A value that went unstored only by chance, in an outage or for a write during its load (`overtaken`), counts.
 */
const mayBeShared = <A, E, R>({ backend, caller, readOptions }: Call<A, E, R>, { notStored }: Delivery<A>) =>
  caller.loads.length === 0 &&
  caller.auditing?.load === undefined &&
  readOptions.fresh !== true &&
  backend.rewritesValues?.() !== true &&
  (notStored === undefined || notStored === "overtaken" || notStored === "outage")

const watch: OnValue = (call, delivery) => {
  const { asked, backend, caller, entries } = call
  const { isLoadersObject, json, key, value } = delivery
  const client = Audited.auditedOf(backend.context)
  if (client === undefined || typeof value !== "object" || value === null) return
  if (json === undefined || !mayBeShared(call, delivery)) return
  // A schema that runs effects decodes for each caller.
  const original = syncResultOf(() => entries.decode(JsonValue.copy(json as Json)))
  if (original === undefined) return

  const compare = changesOf(entries, value, original)
  if (isLoadersObject !== true) JsonValue.freeze(value, isOfJson)
  const changes = isLoadersObject === true ? confirmedByReload(asked, key, compare) : compare
  register(client, Audited.concerned(client, caller.auditing), value, () => {
    const paths = changes()
    return paths.length === 0 ? [] : [new Error(describe(entries, key, paths))]
  })
}

/**
 * For the very object that a load has returned, which its source may keep and change. So it is not frozen, and a change
 * counts only if a fresh load lacks it. Until an audit has run that load, there are no changes.
 */
const confirmedByReload = <A>(asked: Asked, key: string, compare: (fresh: A) => ReadonlyArray<string>) => {
  let confirmed: ReadonlyArray<string> = []
  const confirm = (fresh: unknown) => {
    // The load is that of this call, so its value has the store's type.
    confirmed = compare(fresh as A)
  }
  awaitingReload.set(asked, (awaitingReload.get(asked) ?? new Map()).set(key, confirm))
  return () => confirmed
}

/** Has a value checked once, when the `tests` that may have read it end, or else when the client closes. */
const register = (client: Audited.Audited, tests: ReadonlyArray<Audited.Test>, value: object, check: Check): void => {
  for (const test of tests) if (checksOf(test).size === 0) test.verdicts.push(() => findingsOf(test))
  for (const checks of (tests.length > 0 ? tests : [client]).map((owner) => checksOf(owner)))
    if (checks.use(value) === undefined) checks.set(value, check)
}

/** Takes the value that a call's load has given when an audit ran it again. */
export const reloaded = (asked: Asked, key: string, fresh: unknown): void =>
  awaitingReload.get(asked)?.get(key)?.(fresh)

/** Reports the changes of the values that were read while no test ran, and dies if there is one. */
export const checkOutsideTests = (client: Audited.Audited): Effect.Effect<void> => {
  const found = findingsOf(client)
  return found[0] === undefined
    ? Effect.void
    : Effect.andThen(Audited.report(client, undefined, found), Effect.die(found[0]))
}

/** The result of a schema, unless that fails, throws or runs effects. */
const syncResultOf = <A, R>(run: () => Effect.Effect<A, unknown, R>): A | undefined => {
  try {
    return Eager.valueOf(run())
  } catch {
    return undefined
  }
}

/**
 * Records a value, and gives the function that finds the paths at which it has changed since. It records two forms: a
 * `ValueSnapshot` shows the members that the schema lacks, and the encoded form shows the data of instances. A part
 * counts only if it was the same in `original`, a copy that no caller has, and in the `others`, which are fresh loads.
 * That leaves out a part that is encrypted anew each time.
 */
const changesOf = <A, R>(entries: Entries<A, R>, value: A, original: A) => {
  const encoded = (one: A): Json => JsonValue.copy(syncResultOf(() => entries.encode("", one)) ?? null)
  const records = [ValueSnapshot.of, encoded].map((formOf) => ({ formOf, before: formOf(value) }))
  return (...others: ReadonlyArray<A>): ReadonlyArray<string> => {
    for (const { before, formOf } of records) {
      const paths = Compare.differences(formOf(value), [before, ...[original, ...others].map(formOf)])
      if (paths.length > 0) return paths.map((path) => entries.showPath(path))
    }
    return []
  }
}

const describe = <A, R>({ name }: Entries<A, R>, key: string, paths: ReadonlyArray<string>): string =>
  `GhostDB audit: a caller has changed a shared value of the store ${shown(name.text)}, for ${ReservedKeys.describe(key, true)}, ` +
  `at ${[...new Set(paths)].join(", ")}. With shareValues, all callers get the same value once it is in memory, ` +
  "so that change throws. Change a copy, or leave out shareValues."
