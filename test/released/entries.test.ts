/**
 * The sources read the entries of every release, and their nodes serve its clients. The previous release also reads the
 * sources' entries on its own nodes and on Redis.
 */
import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Option, Record, Schedule } from "effect"
import { isInstalled } from "../redis/programs.ts"
import { inProcess } from "../support/clusters.ts"
import * as TestClock from "../support/TestClock.ts"
import { type Kind, type Kinds, kindsOf } from "./entries.ts"
import {
  type Entry,
  isSince,
  load,
  nodesOf,
  type Place,
  previous,
  type Release,
  recorded,
  recordsSince,
  redis,
  releases,
  runsCodeOf,
  sources
} from "./releases.ts"

/** The entries of each kind. */
type Entries = Readonly<Record<string, ReadonlyArray<Entry>>>

const recordOf = (release: string): { readonly at: number; readonly nodes: Entries; readonly redis?: Entries } =>
  JSON.parse(recorded(release, "entries.json"))

/**
 * A node gives a tag that was never expired a random id, and entries with the id of another node count as ended. So a
 * recorded entry gets the id `?` of a server that names none, as it has on Redis. From 0.3.0 on, each tag has a
 * stored version, which is recorded with the entry.
 */
const portable =
  (release: string) =>
  (entry: Entry): Entry =>
    isSince("0.3.0-7b125c3", release) ? entry : { ...entry, value: entry.value.replace(/"\?[0-9a-f]{8}/g, '"?') }

/** Redis counts by its own clock, which no test sets. So the times in a recorded count move to the present. */
const countedNow = (entry: Entry): Entry => {
  if (!entry.value.includes('"first":"server"')) return entry
  const passed = Date.now() - JSON.parse(entry.value).count.at
  return { ...entry, value: entry.value.replace(/(?<=[:,])\d{13}\b/g, (time) => `${Number(time) + passed}`) }
}

/** Runs a step for each kind in turn, each in a new process, which ends with it. Open ones would slow the test's clock. */
const forKinds = (
  kinds: Kinds,
  place: Place,
  release: Release,
  step: (kind: Kind, name: string) => ReturnType<Kind["read"]>
) =>
  Effect.all(
    Record.map(kinds, (kind, name) =>
      Effect.scoped(Effect.flatMap(place.join(release), (db) => Effect.exit(inProcess(db)(step(kind, name)))))
    )
  )

/** Runs a step of each kind that has it, each in a new process. These stay, since some hold a lock or a claim. */
const doForKinds = (kinds: Kinds, place: Place, release: Release, which: "write" | "end") =>
  Effect.gen(function* () {
    for (const [name, { [which]: step }] of Object.entries(kinds)) {
      if (step === undefined) continue
      const done = yield* Effect.exit(inProcess(yield* place.join(release))(step(release)))
      assert.deepStrictEqual(Exit.asVoid(done), Exit.void, name)
    }
  })

const expectedOf = (kinds: Kinds) => Record.map(kinds, ({ expected }) => Exit.succeed(expected))

const reads = (kinds: Kinds, place: Place, release: Release) =>
  Effect.map(
    forKinds(kinds, place, release, (kind) => kind.read(release)),
    (found) => assert.deepStrictEqual(found, expectedOf(kinds))
  )

/** A new process with a near cache that hears of writes through the servers. */
const nearCacheOf = (place: Place, release: Release) =>
  Effect.gen(function* () {
    const { GhostDB, Invalidations, NearCache } = release
    const layer = NearCache.layer({ capacity: 10, ttl: "1 day", invalidations: Invalidations.throughNodes })
    const context = yield* inProcess(yield* place.join(release))(Layer.build(layer))
    return { db: Context.get(context, GhostDB), stats: Context.get(context, NearCache).stats }
  })

/** Repeats a check for up to 20 seconds of the test's clock, which is far less than the TTL of the near caches. */
const eventually = <E>(what: string, check: Effect.Effect<boolean, E>) =>
  Effect.map(
    Effect.repeat(check, {
      until: (isTrue) => isTrue,
      schedule: Schedule.passthrough(Schedule.upTo(Schedule.spaced(20), "20 seconds"))
    }),
    (isTrue) => assert.isTrue(isTrue, what)
  )

for (const { name, release: before } of await recordsSince(releases[0])) {
  const record = recordOf(name)
  const kinds = kindsOf(name)
  const places = [
    { at: "nodes of the sources", make: nodesOf(sources), entries: record.nodes },
    ...(before ? [{ at: `nodes of ${name}`, make: nodesOf(before), entries: record.nodes }] : []),
    ...(record.redis ? [{ at: "Redis", make: redis, entries: record.redis }] : [])
  ]

  for (const { at, entries, make } of places) {
    const isBothWays = name === previous || at === "nodes of the sources"
    const adapted = make === redis ? countedNow : portable(name)
    describe.skipIf(make === redis && !isInstalled)(`${name}, on ${at}`, () => {
      it.effect("the sources read what was recorded", () =>
        Effect.gen(function* () {
          assert.sameMembers(Object.keys(entries), Object.keys(kinds))
          // The nodes were there when the entries were stored.
          yield* TestClock.setTime(record.at - 60_000)
          const place = yield* make
          yield* TestClock.setTime(record.at + 60_000)
          const found = yield* forKinds(kinds, place, sources, (kind, name) =>
            Effect.andThen(Effect.forEach((entries[name] ?? []).map(adapted), place.write), kind.read(sources))
          )
          assert.deepStrictEqual(found, expectedOf(kinds))
        })
      )

      if (before === undefined) return
      for (const [who, writer, reader] of [
        ["it reads what the sources stored", sources, before],
        ["the sources read what it stored", before, sources]
      ] as const) {
        if (reader === before && !isBothWays) continue
        it.effect(who, () =>
          Effect.gen(function* () {
            yield* TestClock.setTime(record.at)
            const place = yield* make
            yield* doForKinds(kinds, place, writer, "write")
            yield* TestClock.adjust("30 seconds")
            // What one release has ended, has ended for the other.
            yield* doForKinds(kinds, place, reader, "end")
            yield* TestClock.adjust("30 seconds")
            yield* reads(kinds, place, reader)
            yield* reads(kinds, place, writer)
          })
        )
      }

      if (!isBothWays || !isSince("0.1.0-7e3bb5f", name)) return
      // Nodes tell of writes by a command. On Redis, the near caches leave notices for each other in an entry.
      for (const [who, writer, reader] of [
        ["its near cache hears what one of the sources writes", sources, before],
        ["a near cache of the sources hears what its one writes", before, sources]
      ] as const) {
        it.effect(who, () =>
          Effect.gen(function* () {
            const place = yield* make
            yield* Effect.flatMap(place.join(writer), (db) => db.put("near", 1))
            const [writing, reading] = yield* Effect.all([nearCacheOf(place, writer), nearCacheOf(place, reader)])
            const get = reading.db.get("near")
            yield* eventually(
              "the value is held",
              Effect.map(Effect.andThen(get, reading.stats), ({ hits }) => hits > 0)
            )
            yield* writing.db.put("near", 2)
            yield* eventually(
              "the value is dropped",
              Effect.map(get, (found) => Option.getOrNull(found) === 2)
            )
          })
        )
      }
    })
  }
}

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
    ["the count of a token bucket", ":bucket:", ":buckets:"],
    ["a report of stores", "savedMillis", "saved"]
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
    ["results of a memoized function", '"versions":{"', '"versions":{"v'],
    ["values of tenants whose names are escaped", "%002a", "%2a"],
    ["values after a tenant's delete", "tag:\u0001namespace:*:", "tag:\u0001common:"],
    ["values after a tenant's expireTags", "tag:\u0001namespace:", "tag:\u0001tenant:"],
    ["values after a tenant's clear", "prefix:\u0001namespace:", "prefix:\u0001tenant:"],
    ["a report of stores", '"audited"', '"checked"']
  ],
  "0.5.0-1e3acdd": [
    ["the failures of a batch and of one key", '"loader"', '"batch"'],
    ["a report of stores", '"missReasons"', '"reasons"']
  ],
  "0.11.0-68d9281": [
    ["a value with dates, a bigint, bytes and undefined", '"9223372036854775809"', "9223372036854775809"],
    ["keys that are dates of a driver", ".678Z", "Z"]
  ]
} as const

for (const [release, changed] of Record.toEntries(changes)) {
  it.effect(`a changed format of ${release} is noticed: a member or a key with another name`, () =>
    Effect.gen(function* () {
      const { at, nodes } = recordOf(release)
      const kinds = kindsOf(release)
      yield* TestClock.setTime(at - 60_000)
      const place = yield* nodesOf(sources)
      yield* TestClock.setTime(at + 60_000)
      const reader = runsCodeOf(release) ? yield* Effect.promise(() => load(release)) : sources
      const run = inProcess(yield* place.join(reader))
      for (const [name, text, replacement] of changed) {
        const entries = (nodes[name] ?? []).map(portable(release))
        assert.include(entries.flatMap(({ key, value }) => [key, value]).join(), text)
        for (const { key, value } of entries) {
          yield* place.write({ key: key.replace(text, replacement), value: value.replace(text, replacement) })
        }
        assert.notDeepEqual(yield* Effect.exit(run(kinds[name]!.read(reader))), expectedOf(kinds)[name], name)
      }
    })
  )
}
