/** What plain values lose when they are stored: they are stored as before, and a warning names the place. */

import { assert, describe, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { digestOf } from "../support/digestOf.ts"
import { recorder } from "../support/recorder.ts"

/** A command as untyped code calls it. */
const call = (command: unknown, ...args: ReadonlyArray<unknown>): Effect.Effect<unknown, never, GhostDB> =>
  typeof command === "function" ? Effect.orDie(Reflect.apply(command, undefined, args)) : Effect.die("not a command")

/** The value that is read back, and the warnings. */
const stored = (value: unknown) => {
  const log = recorder()
  return Effect.gen(function* () {
    assert.strictEqual(yield* call(GhostDB.put, "k", value), "STORED")
    return { read: Option.getOrThrow(yield* GhostDB.get("k")), lines: messages(log) }
  }).pipe(Effect.provide(GhostDBTest), Effect.provide(log.layer))
}

/** The messages that were logged. */
const messages = ({ lines }: ReturnType<typeof recorder>) => lines.map(({ text }) => text.replaceAll('\\"', '"'))

const emoji = "Well done 👍".slice(0, 11)

describe("a plain value that JSON cannot hold", () => {
  for (const [what, value, read, warning] of [
    ["NaN", Number.NaN, null, /key sha256:8254c329a928, NaN at \$ is stored as null/],
    [
      "Infinity in an array",
      { prices: [1, 1 / 0] },
      { prices: [1, null] },
      /Infinity at \$\.prices\[1\] is stored as null/
    ],
    ["half an emoji", { text: emoji }, { text: "Well done \ufffd" }, /surrogate\) at \$\.text is stored as U\+FFFD/],
    [
      "a Map",
      { a: { b: new Map([["c", 1]]) } },
      { a: { b: {} } },
      /type Map at \$\.a\.b is stored without its content/
    ],
    ["a Set", [new Set([1])], [{}], /type Set at \$\[0\]/],
    [
      "an Error with a code",
      { error: Object.assign(new Error("m"), { code: 1 }) },
      { error: { code: 1 } },
      /type Error at \$\.error/
    ],
    ["a function among others", { a: 1, f: () => 1 }, { a: 1 }, /a function at \$\.f is not stored/],
    ["undefined in an array", [undefined, 1], [null, 1], /undefined at \$\[0\] is stored as null/],
    ["an invalid Date", { at: new Date(Number.NaN) }, { at: null }, /an invalid Date at \$\.at/]
  ] as const) {
    it.effect(`${what} is stored as before, and a warning names the key and the place`, () =>
      Effect.gen(function* () {
        const { lines, read: found } = yield* stored(value)
        assert.deepStrictEqual<unknown>(found, read)
        assert.strictEqual(lines.length, 1, lines.join("\n"))
        assert.match(lines[0] ?? "", warning)
        assert.match(lines[0] ?? "", /GhostDB put: of the value for the key sha256:8254c329a928/)
      })
    )
  }

  it.effect("JSON, undefined members, dates and values with a toJSON method cause no warning", () =>
    Effect.gen(function* () {
      const shared = { deep: [{ a: null }] }
      const values = [
        "👍",
        0,
        null,
        [],
        { a: undefined, b: [1.5, "x", true] },
        { at: new Date(0), url: new URL("a:b") }
      ]
      for (const value of [...values, [shared, shared], Object.create(null)]) {
        assert.deepStrictEqual((yield* stored(value)).lines, [])
      }
    })
  )

  it.effect("each place is reported once, by every command that stores", () =>
    Effect.gen(function* () {
      const log = recorder()
      yield* Effect.gen(function* () {
        const quote = { prices: [Number.NaN, Number.NaN], volume: Number.NaN }
        for (const key of ["a", "b", "a"]) yield* call(GhostDB.put, key, quote)
        yield* call(GhostDB.add, "c", quote)
        yield* call(GhostDB.putMany, [
          ["d", quote],
          ["e", quote]
        ])
        yield* call(GhostDB.addMany, [
          ["f", quote],
          ["g", quote]
        ])
      }).pipe(Effect.provide(GhostDBTest), Effect.provide(log.layer))
      const places = messages(log).map((text) =>
        /GhostDB (\w+): .* key (\S+), NaN at (\S+)/.exec(text)?.slice(1).join(" ")
      )
      assert.deepStrictEqual(
        places,
        Object.entries({ put: "a", add: "c", putMany: "d", addMany: "f" }).flatMap(([command, key]) => [
          `${command} ${digestOf(key)} $.prices[0]`,
          `${command} ${digestOf(key)} $.volume`
        ])
      )
    })
  )

  it.effect("a value with cycles is refused as not JSON", () =>
    Effect.gen(function* () {
      const nodes: Array<Record<string, unknown>> = Array.from({ length: 50 }, () => ({ value: Number.NaN }))
      for (const node of nodes) Object.assign(node, { nodes })
      const exit = yield* Effect.exit(stored(nodes))
      assert.match(String(exit), /the value for the key sha256:8254c329a928 is not JSON/)
    })
  )
})
