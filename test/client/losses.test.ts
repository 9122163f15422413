/** A plain value that would come back changed is not stored, and the defect names the place. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Option } from "effect"
import { GhostDB, GhostDBMemory, type GhostDBService, GhostDBTest } from "effect-ghostdb"
import { defectOf } from "../support/exits.ts"
import { recorder } from "../support/recorder.ts"

/** A command as untyped code calls it. */
const call = (command: unknown, ...args: ReadonlyArray<unknown>): Effect.Effect<unknown, never, GhostDB> =>
  typeof command === "function" ? Effect.orDie(Reflect.apply(command, undefined, args)) : Effect.die("not a command")

const commands = (value: unknown) => [
  call(GhostDB.put, "k", value),
  call(GhostDB.add, "k", value),
  call(GhostDB.putMany, [["k", value]]),
  call(GhostDB.addMany, [["k", value]])
]

const stored = (value: unknown) =>
  Effect.provide(Effect.andThen(call(GhostDB.put, "k", value), GhostDB.get("k")), GhostDBTest)

const wrapped = Layer.effect(
  GhostDB,
  Effect.map(GhostDB, (db): GhostDBService => ({ ...db, put: (key, value, ttl) => db.put(key, value, ttl) }))
)

class Row {
  readonly id = 1
}

class Account {
  readonly #balance = 5
  get balance() {
    return this.#balance
  }
}

describe.each([
  ["nodes", GhostDBTest],
  ["memory", GhostDBMemory({ maxBytes: 1_000_000 })],
  ["a wrapper", Layer.provide(wrapped, GhostDBTest)]
] as const)("on %s", (_, layer) => {
  it.effect("a value that JSON cannot hold is a defect of each command, which leaves the old value", () =>
    Effect.gen(function* () {
      yield* GhostDB.put("k", "old")
      for (const [value, message] of [
        [Number.NaN, "NaN at $;"],
        [{ prices: [1, 1 / 0] }, "Infinity at $.prices[1]"],
        [{ text: "Well done 👍".slice(0, 11) }, "surrogate at $.text; call toWellFormed"],
        [{ "\ud800": 1 }, "a member name with a lone surrogate"],
        [{ a: { b: new Map([["c", 1]]) } }, "type Map at $.a.b"],
        [[new Set([1])], "type Set at $[0]"],
        [{ error: Object.assign(new Error("m"), { code: 1 }) }, "type Error at $.error"],
        [{ headers: new Headers({ a: "b" }) }, "type Headers at $.headers"],
        [[new Account()], "an instance with methods at $[0]"],
        [{ a: 1, f: () => 1 }, "a function at $.f"],
        [[undefined, 1], "undefined at $[0]"],
        [{ at: new Date(Number.NaN) }, "an invalid Date at $.at"]
      ] as const) {
        for (const command of commands(value)) assert.include(defectOf(yield* Effect.exit(command)), message)
      }
      assert.deepStrictEqual(yield* GhostDB.get("k"), Option.some("old"))
    }).pipe(Effect.provide(layer))
  )

  it.effect("a value that is too large removes the one that it was to replace, but not by add", () =>
    Effect.gen(function* () {
      const left = yield* Effect.forEach(commands("x".repeat(5_000_000)), (command) =>
        Effect.all([GhostDB.put("k", "old"), command, GhostDB.get("k")])
      )
      assert.deepStrictEqual(
        left.map(([, , found]) => Option.getOrNull(found)),
        [null, "old", null, "old"]
      )
    }).pipe(Effect.provide(Layer.merge(layer, recorder().layer)))
  )
})

describe("a plain value", () => {
  it.effect("may have undefined members, a toJSON method, or a class without methods", () =>
    Effect.gen(function* () {
      const shared = { deep: [{ a: null }] }
      const odd = [{ a: undefined }, { at: new Date(0), url: new URL("a:b") }, new Row(), Object.create(null)]
      for (const value of ["👍", 0, null, [], [shared, shared], ...odd]) {
        assert.deepStrictEqual(yield* stored(value), Option.some(JSON.parse(JSON.stringify(value))))
      }
    })
  )

  it.effect("with cycles is refused as not JSON", () =>
    Effect.gen(function* () {
      const nodes: Array<Record<string, unknown>> = Array.from({ length: 50 }, () => ({ value: 1 }))
      for (const node of nodes) Object.assign(node, { nodes })
      const exit = yield* Effect.exit(stored(nodes))
      assert.match(String(exit), /the value for the key sha256:8254c329a928 is not JSON/)
    })
  )
})
