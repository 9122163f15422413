/**
 * The ways to read, against keys in every state of `states.ts`: in one batch, and as the part of a page. Each cell lists
 * the keys that break its rule.
 */
import { describe } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { type Reader, readers } from "./readers.ts"
import { behindNearCache, oneNode } from "./scenes.ts"
import { absent, arrange, keyOf, type State, sources, statesWith, tagsOf, verdictOf, withUnreadable } from "./states.ts"
import { table, without } from "./table.ts"

const rule = table(readers, oneNode)

/** The first ways reload a stale value, and so may serve it. All others are made of these. */
const [reloading, others] = [
  ["getOrElse", "getOrElseMany"],
  ["get", "getMany", "Resolver.cached"]
] as const
const batches = ["request", "getMany", "getSomes", "getOrElseMany", "Resolver.cached"] as const

const states = statesWith("untouched", "expired", "kept")
const named = (states: ReadonlyArray<State>) => new Map(states.map((state, at) => [keyOf(state, at), state]))
const rowsOf = (keys: Iterable<string>) => Object.fromEntries(Array.from(keys, (key) => [key, `loaded ${key}`]))

type Served = ReadonlyArray<State["entry"]>

const rightFor = (key: string, state: State, served: Served) =>
  `${served.some((verdict) => verdict === verdictOf(state)) ? "cached" : "loaded"} ${key}`

/** Reads keys at once, and lists the wrong values. */
const wrongIn = ({ readAll }: Reader, keys: ReadonlyMap<string, State>, served: Served) =>
  Effect.map(readAll(rowsOf(keys.keys())), (result) => {
    const values = result.split(",")
    return [...keys].flatMap(([key, state], at) =>
      values[at] === rightFor(key, state, served) ? [] : `${key}: ${values[at]}`
    )
  })

for (const [source, options] of Object.entries(sources)) {
  describe(`with tags from ${source}`, () => {
    for (const [what, ways, served, servedToPages] of [
      ["a read that reloads", reloading, ["fresh", "stale", "kept"], ["fresh", "stale"]],
      ["another read", others, ["fresh"], ["fresh"]]
    ] as const) {
      rule(`${what} gives each key of a batch the verdict of its own state`, { ways, gives: [] }, (way) =>
        Effect.gen(function* () {
          const [reader, keys] = [
            yield* way(options),
            named([...states, ...statesWith("spared"), ...states.toReversed()])
          ]
          return yield* Effect.andThen(arrange(reader, keys), wrongIn(reader, keys, served))
        })
      )

      for (const how of source === "the key" ? ["by default", "with failOpen"] : ["by default"]) {
        rule(`${what} loads just the keys whose tags cannot be read, ${how}`, { ways, gives: [] }, (way) =>
          Effect.gen(function* () {
            const [reader, keys] = [yield* way(options), named(statesWith("unreadable", "untouched"))]
            const through = inProcess(yield* withUnreadable)
            const read = wrongIn(reader, keys, served)
            return yield* Effect.andThen(
              arrange(reader, keys),
              through(how === "by default" ? read : GhostDB.failOpen(read))
            )
          })
        )
      }

      // The rules below are about what follows a verdict, which is the same for both sources.
      if (source === "the value") continue

      rule(
        `${what} with onOutage: "fail" fails for such a key`,
        { ways: without([...ways], "Resolver.cached"), gives: ["fails: NoMoreServers"] },
        (way) =>
          Effect.gen(function* () {
            const [reader, keys] = [
              yield* way({ ...options, onOutage: "fail" }),
              named(statesWith("unreadable").slice(1))
            ]
            const through = inProcess(yield* withUnreadable)
            const fresh = [...keys].filter(([, { entry }]) => entry === "fresh")
            yield* arrange(reader, new Map(fresh))
            return [...new Set(yield* Effect.forEach(fresh, ([key]) => through(reader.readAll(rowsOf([key])))))]
          })
      )

      rule(`${what} in a load takes no entry and no version from a near cache`, { ways, gives: [] }, (way) =>
        Effect.gen(function* () {
          const [reader, keys] = [yield* way(options), named(states)]
          const reports = GhostDB.store("report", Schema.Array(Schema.String), { ttl: "1 hour", inheritTags: false })
          // A near cache holds only the versions that exist.
          yield* Effect.all([GhostDB.expireTags([...keys.keys()].flatMap(tagsOf)), TestClock.adjust(1)])
          yield* arrange(reader, keys, reader.readAll(rowsOf([...keys.keys()].slice(1))))
          return yield* reports.getOrElse("1", wrongIn(reader, keys, servedToPages))
        }).pipe(behindNearCache)
      )

      /** A page is served while it is stale, so only one that has ended passes for that. */
      const pages = GhostDB.store("page", Schema.String, { ttl: "1 day", staleFor: "1 day" })
      const noPage = Effect.fail("no page")

      rule(`a page that is made by ${what} is cached, and ends by either tag`, { ways, gives: [] }, (way) =>
        Effect.gen(function* () {
          const [reader, keys] = [yield* way(options), named(states)]
          const wrong: Array<string> = []
          yield* arrange(reader, keys)
          for (const [at, [key, state]] of [...keys].entries()) {
            const made = yield* pages.getOrElse(key, reader.readAll(rowsOf([key])))
            if (made !== rightFor(key, state, servedToPages)) wrong.push(`${key} is made of: ${made}`)
            if (Option.isNone(yield* pages.get(key))) wrong.push(`${key} is not cached`)
            // The second tag has had its turn in the states that it has changed.
            const tag = tagsOf(key)[state.tag === "untouched" || at % 2 === 0 ? 1 : 0]
            yield* Effect.all([TestClock.adjust(1), GhostDB.expireTags([tag])])
            if ((yield* valueOrError(pages.getOrElse(key, noPage))) !== "no page") wrong.push(`${key} outlives ${tag}`)
          }
          return wrong
        })
      )

      if (ways === reloading) {
        rule("a page that has fallen back on an old value ends by a tag that it lacks", { ways, gives: [] }, (way) =>
          Effect.gen(function* () {
            const [reader, keys] = [yield* way(options), named(statesWith("untouched"))]
            yield* arrange(reader, keys)
            for (const key of keys.keys()) yield* pages.getOrElse(key, reader.readAll({ [key]: noPage }))
            yield* Effect.all([TestClock.adjust(1), GhostDB.expireTags([...keys.keys()].map((key) => tagsOf(key)[1]))])
            return yield* Effect.filter(keys.keys(), (key) => Effect.isSuccess(pages.getOrElse(key, noPage)))
          })
        )
      }
    }
  })
}

rule(
  "a batch of two keys has a miss, a hit or an outdated entry in either place",
  { ways: batches, gives: [] },
  (way) =>
    Effect.gen(function* () {
      const reader = yield* way(sources["the key"])
      const few = [
        absent,
        ...states.filter(
          ({ entry, recorded, tag }) => entry === "fresh" && tag !== "kept" && [0, 2].includes(Number(recorded))
        )
      ]
      const keys = named(few.flatMap((first) => few.flatMap((second) => [first, second])))
      yield* arrange(reader, keys)
      const pairs = Array.from({ length: keys.size / 2 }, (_, at) => new Map([...keys].slice(2 * at, 2 * at + 2)))
      return (yield* Effect.forEach(pairs, (pair) => wrongIn(reader, pair, ["fresh"]))).flat()
    })
)
