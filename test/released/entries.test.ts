/**
 * Entries of earlier releases and of the current sources: each reads what the other stored, while nodes of either serve them, or
 * Redis.
 */
import { readFileSync } from "node:fs"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Exit, Record, TestClock } from "effect"
import { isInstalled } from "../redis/programs.js"
import { inProcess } from "../support/clusters.js"
import { type Kind, kinds } from "./entries.js"
import { type Entry, load, nodesOf, type Place, type Release, redis, releases, sources } from "./releases.js"

/** The entries of each kind. */
type Entries = Readonly<Record<string, ReadonlyArray<Entry>>>

const recordOf = (release: string): { readonly at: number; readonly nodes: Entries; readonly redis?: Entries } =>
  JSON.parse(readFileSync(new URL(`./${release}/entries.json`, import.meta.url), "utf8"))

/**
 * A node gives a tag that was never expired a random id, and entries with the id of another node count as ended. So a
 * recorded entry gets the id `?` of a server that names none, as it has on Redis.
 */
const portable = (entry: Entry): Entry => ({ ...entry, value: entry.value.replace(/"\?[0-9a-f]{8}/g, '"?') })

/** Runs a step for each kind in turn, each in a new process. */
const forKinds = (place: Place, release: Release, step: (kind: Kind, name: string) => ReturnType<Kind["read"]>) =>
  Effect.all(
    Record.map(kinds, (kind, name) =>
      Effect.flatMap(place.join(release), (db) => Effect.exit(inProcess(db)(step(kind, name))))
    )
  )

/** {@link forKinds} for steps that must succeed. */
const doForKinds = (place: Place, release: Release, step: (kind: Kind) => ReturnType<Kind["read"]>) =>
  Effect.map(forKinds(place, release, step), (done) => assert.deepStrictEqual(Record.filter(done, Exit.isFailure), {}))

const expected = Record.map(kinds, ({ expected }) => Exit.succeed(expected))

const reads = (place: Place, release: Release) =>
  Effect.map(
    forKinds(place, release, (kind) => kind.read(release)),
    (found) => assert.deepStrictEqual(found, expected)
  )

for (const name of releases) {
  const before = await load(name)
  const recorded = recordOf(name)
  const places = [
    { at: "nodes of the sources", make: nodesOf(sources), entries: recorded.nodes },
    { at: `nodes of ${name}`, make: nodesOf(before), entries: recorded.nodes },
    ...(recorded.redis ? [{ at: "Redis", make: redis, entries: recorded.redis }] : [])
  ]

  for (const { at, entries, make } of places) {
    describe.skipIf(make === redis && !isInstalled)(`${name}, on ${at}`, () => {
      it.scoped("the sources read what was recorded", () =>
        Effect.gen(function* () {
          // The nodes were there when the entries were stored.
          yield* TestClock.setTime(recorded.at - 60_000)
          const place = yield* make
          yield* TestClock.setTime(recorded.at + 60_000)
          const found = yield* forKinds(place, sources, (kind, name) =>
            Effect.zipRight(Effect.forEach((entries[name] ?? []).map(portable), place.write), kind.read(sources))
          )
          assert.deepStrictEqual(found, expected)
        })
      )

      for (const [who, writer, reader] of [
        ["it reads what the sources stored", sources, before],
        ["the sources read what it stored", before, sources]
      ] as const) {
        it.scoped(who, () =>
          Effect.gen(function* () {
            yield* TestClock.setTime(recorded.at)
            const place = yield* make
            yield* doForKinds(place, writer, (kind) => kind.write(writer))
            yield* TestClock.adjust("30 seconds")
            // What one release has ended, has ended for the other.
            yield* doForKinds(place, reader, ({ end = () => Effect.void }) => end(reader))
            yield* TestClock.adjust("30 seconds")
            yield* reads(place, reader)
            yield* reads(place, writer)
          })
        )
      }
    })
  }
}

it.scoped("a changed format is noticed: a member or a key with another name", () =>
  Effect.gen(function* () {
    const [oldest] = releases
    const { at, nodes } = recordOf(oldest)
    yield* TestClock.setTime(at)
    const place = yield* nodesOf(sources)
    const before = yield* Effect.promise(() => load(oldest))
    const run = inProcess(yield* place.join(before))
    for (const [name, text, replacement] of [
      ["a value with exact expiry", "expiresAt", "expires"],
      ["a cached failure", "failure", "error"],
      ["a value with an expired tag", "tag:", "tags:"],
      ["a string of a KeyValueStore", "generation", "version"],
      ["a value of a Persistence", "Persistence:", "Persisted:"]
    ] as const) {
      const entries = nodes[name] ?? []
      assert.include(JSON.stringify(entries), text)
      for (const { key, value } of entries) {
        yield* place.write({ key: key.replace(text, replacement), value: value.replace(text, replacement) })
      }
      assert.notDeepEqual(yield* Effect.exit(run(kinds[name]!.read(before))), expected[name], name)
    }
  })
)
