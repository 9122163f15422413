/** The entries that releases have stored are read, on nodes and on Redis. */

import { globSync } from "node:fs"
import { basename, dirname } from "node:path"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Exit, Record } from "effect"
import { GhostDB } from "effect-ghostdb"
import { tenants } from "../../src/cache/context/Namespaces.ts"
import * as KeyVersion from "../../src/core/ring/KeyVersion.ts"
import { isInstalled } from "../redis/programs.ts"
import { inProcess } from "../support/clusters.ts"
import { kinds } from "./kinds.ts"
import { type Entry, fixture, nodes, type Place, redis, since, storedBy } from "./places.ts"

/** The entries of each kind. */
type Entries = Readonly<Record<string, ReadonlyArray<Entry>>>

/** A report lasts about a minute, so those of releases before 0.5.0 are not read. */
const unread = ["a report of stores", "a report with audits"]

const recordOf = (release: string): { readonly at: number; readonly nodes?: Entries; readonly redis?: Entries } =>
  JSON.parse(fixture(`${release}/entries.json`), (name, part) => (unread.includes(name) ? undefined : part))

const releases = globSync(`${import.meta.dirname}/fixtures/*/entries.json`).map((file) => basename(dirname(file)))

/**
 * Up to 0.2.0, a node gave a tag that was never expired a random id, and entries with the id of another node count as
 * ended. So such an entry gets the id `?` of a server that names none, as it has on Redis.
 */
const portable = (release: string) => (entry: Entry) =>
  /^0\.[12]\./.test(release) ? { ...entry, value: entry.value.replace(/"\?[0-9a-f]{8}/g, '"?') } : entry

/** Redis counts by its own clock, which no test sets. So the times in a recorded count move to the present. */
const countedNow = (entry: Entry): Entry => {
  if (!entry.value.includes('"first":"server"')) return entry
  const passed = Date.now() - JSON.parse(entry.value).count.at
  return { ...entry, value: entry.value.replace(/(?<=[:,])\d{13}\b/g, (time) => `${Number(time) + passed}`) }
}

/** The write of a key removes its version, so the versions of keys come last. */
const inOrder = (entries: ReadonlyArray<Entry>) =>
  entries.toSorted((one, other) => Number(KeyVersion.is(one.key)) - Number(KeyVersion.is(other.key)))

/** Stores the entries of a kind, and reads them in a new process. */
const read = (place: Place, name: string, entries: ReadonlyArray<Entry>) =>
  Effect.forEach(inOrder(entries), place.write).pipe(
    Effect.andThen(place.join),
    Effect.flatMap((db) => {
      tenants.exist = false
      return Effect.exit(inProcess(db)(kinds[name]!.read()))
    }),
    Effect.scoped
  )

const expectedOf = (name: string) => Exit.succeed(kinds[name]!.expected)

/** Fails with the names and results of the kinds that are misread. */
const expectAll = (at: number, start: typeof nodes, all: Entries, adapt: (entry: Entry) => Entry) =>
  Effect.gen(function* () {
    const place = yield* since(at, start)
    const found = yield* Effect.all(Record.map(all, (entries, name) => read(place, name, entries.map(adapt))))
    assert.deepStrictEqual(
      found,
      Record.map(all, (_, name) => expectedOf(name))
    )
  })

describe.each(releases)("the entries of %s", (release) => {
  const { at, nodes: onNodes, redis: onRedis } = recordOf(release)
  if (onNodes) it.effect("are read on nodes", () => expectAll(at, nodes, onNodes, portable(release)))
  if (onRedis) it.effect.skipIf(!isInstalled)("are read on Redis", () => expectAll(at, redis, onRedis, countedNow))
})

it("each kind is on record", () => {
  assert.hasAllKeys(kinds, [...new Set(releases.flatMap((release) => Object.keys(recordOf(release).nodes ?? {})))])
})

it.effect.each(Object.entries(kinds))("a new recording would be read: %s", ([name, kind]) =>
  Effect.flatMap(storedBy(nodes, 1e12, kind), (entries) =>
    expectAll(1e12, nodes, { [name]: entries }, (entry) => entry)
  )
)

// To these entries a missing tag version means "never expired", so the expiry's version must outlive all of them.
it.effect("after a read of a tagged entry of 0.1.0, an expiry lasts for a month", () =>
  Effect.gen(function* () {
    const [release, name] = ["0.1.0-61ab8d7", "a value with tags"]
    const { at, nodes: all } = recordOf(release)
    const place = yield* since(at, nodes)
    yield* Effect.forEach((all?.[name] ?? []).map(portable(release)), place.write)
    const run = inProcess(yield* place.join)
    yield* run(Effect.andThen(kinds[name]!.read(), GhostDB.expireTags(["users"])))
    const version = JSON.parse((yield* place.entries).find(({ key }) => key === "\u0001tag:users")!.value)
    assert.isAbove(version.until - version.at, 29 * 86_400_000)
    assert.isTrue(Exit.isFailure(yield* Effect.exit(run(kinds[name]!.read()))))
  })
)

/** For some kinds, a text of their entries, and what a changed format might have in its place. */
const changes = {
  "0.1.0-61ab8d7": [
    ["a value with exact expiry", "expiresAt", "expires"],
    ["a cached failure", "failure", "error"],
    ["a value with an expired tag", "tag:", "tags:"],
    ["a string of a KeyValueStore", "generation", "version"],
    ["a value of a Persistence", "Persistence:", "Persisted:"]
  ],
  "0.1.0-7e3bb5f": [
    ["versions of a value, side by side", '"versions"', '"others"'],
    ["a remembered absence", "absentUntil", "until"],
    ["a remembered absence with an expired tag", "tag:", "tags:"],
    ["a value whose tag was made stale", "~", "+"],
    ["keys that are instances of a class", '"x":1,"y":2', '"y":2,"x":1'],
    ["results of a function with a string", '["a"]', "a"],
    ["the count of a fixed window", "tokens", "taken"],
    ["the count of a token bucket", ":bucket:", ":buckets:"]
  ],
  "0.3.0-7b125c3": [
    ["a tag version with a TTL, which a longer-lived entry extends", '"until"', '"expiresAt"'],
    ["a tag version that was lost, and made again", '"token"', '"nonce"'],
    ["values with inherited tags", '"tags"', '"inherited"'],
    ["values with tags from dependsOn", '"tags"', '"dependsOn"'],
    ["values made of those of clearable stores", '"stores"', '"prefixes"'],
    ["a value that was made stale, which an outer load does not take", '"kept":', '"stale":']
  ],
  "0.4.0-65f182a": [
    ["a value of a named store, with its age", '"loadedAt"', '"since"'],
    ["values of stores whose names are escaped", "%3A", "%3a"],
    ["values of tenants whose names are escaped", "%002a", "%2a"],
    ["values after a tenant's delete", "tag:\u0001namespace:*:", "tag:\u0001common:"],
    ["values after a tenant's expireTags", "tag:\u0001namespace:", "tag:\u0001tenant:"],
    ["values after a tenant's clear", "prefix:\u0001namespace:", "prefix:\u0001tenant:"]
  ],
  "0.5.0-1e3acdd": [
    ["the failures of a batch and of one key", '"loader"', '"batch"'],
    ["a report with reasons", '"missReasons"', '"reasons"']
  ],
  "0.12.0-1e84336-effect4": [["results of a memoized function", '"versions":{"', '"versions":{"v']],
  "0.11.0-68d9281": [
    ["a value with dates, a bigint, bytes and undefined", '"9223372036854775809"', "9223372036854775809"],
    ["keys that are dates of a driver", ".678Z", "Z"]
  ],
  "0.13.0-a6505fa": [
    ["a loaded and a written value, of which a tenant's delete ends one", '"loaded":', '"isLoaded":'],
    ["written values, of which a repeated expiry spares the later", '"writtenAt"', '"putAt"'],
    ["values after a mark for all loads", '"loads":', '"mark":'],
    ["values under a version that a tenant has closed", '"outside"', '"mark"'],
    ["values under a version that a load has opened again", " |", " /"],
    ["a value with the version of an inner key", '"inner"', '"parts"'],
    ["values of a batch with a record", '"batch"', '"record"'],
    ["a value with undefined beside null", '"undefined"', '"paths"'],
    ["results of a function for two orders of its argument", '"1~', '"1+']
  ]
} as const

it.effect.each(Record.toEntries(changes))("a changed format of %s is noticed", ([release, changed]) =>
  Effect.gen(function* () {
    const { at, nodes: all } = recordOf(release)
    const place = yield* since(at, nodes)
    for (const [name, text, replacement] of changed) {
      const entries = (all?.[name] ?? []).map(portable(release))
      assert.include(entries.flatMap(({ key, value }) => [key, value]).join(), text)
      const others = entries.map(({ key, value }) => ({
        key: key.replace(text, replacement),
        value: value.replace(text, replacement)
      }))
      assert.notDeepEqual(yield* read(place, name, others), expectedOf(name), name)
    }
  })
)
