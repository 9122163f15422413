/** A store gets a key that belongs to another store. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { recorder } from "../../support/recorder.ts"

const notes = GhostDB.forSchema(Schema.String, { prefix: "s" })
const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour" })
const shared = GhostDB.forSchema(Schema.String, { prefix: "shared/" })

const note = Effect.succeed("a note")

type Call = (key: string) => Effect.Effect<unknown, unknown, GhostDB>

const writes: Record<string, Call> = {
  put: (key) => notes.put(key, "a note"),
  add: (key) => notes.add(key, "a note"),
  putMany: (key) => notes.putMany([[key, "a note"]]),
  delete: (key) => notes.delete(key),
  deleteMany: (key) => notes.deleteMany([key]),
  refresh: (key) => notes.refresh(key, note),
  "put with a key schema": (key) =>
    GhostDB.forSchema(Schema.String, { prefix: "s", key: Schema.String }).put(key, "a note")
}

const reads: Record<string, readonly [Call, unknown]> = {
  get: [(key) => notes.get(key), Option.none()],
  getSomes: [(key) => notes.getSomes([key]), new Map()],
  getOrElse: [(key) => notes.getOrElse(key, note), "a note"]
}

describe.each([
  ["ession:ann", sessions.put("ann", "her token"), sessions.get("ann")],
  ["hared/ann", shared.put("ann", "her token"), shared.get("ann")]
] as const)("the entry s%s", (key, put, get) => {
  /** Gives the call's result, and expects the entry to outlive it. */
  const beside = Effect.fnUntraced(function* (call: Call) {
    yield* put
    const result = yield* Effect.catchDefect(call(key), (defect) => Effect.succeed(String(defect)))
    expect(yield* get).toEqual(Option.some("her token"))
    return result
  }, Effect.provide(GhostDBTest))

  it.effect.each(Object.entries(writes))("is refused to %s", ([, write]) =>
    Effect.map(beside(write), (result) => expect(result).toContain("rename one of them"))
  )

  it.effect.each(Object.entries(reads))("is not seen by %s, which warns", ([, [read, expected]]) => {
    const { layer, lines } = recorder()
    return Effect.map(Effect.provide(beside(read), layer), (result) => {
      expect(result).toEqual(expected)
      expect(JSON.stringify(lines)).toContain("rename one of them")
    })
  })
})

it.effect("other keys stay where they are, and an empty prefix reaches all", () =>
  Effect.gen(function* () {
    yield* Effect.all([notes.put("unclaimed:7", "a note"), shared.put("ann", "her token")])
    expect(yield* GhostDB.get("sunclaimed:7")).toEqual(Option.some("a note"))
    expect(yield* GhostDB.forSchema(Schema.String, { prefix: "" }).get("shared/ann")).toEqual(Option.some("her token"))
  }).pipe(Effect.provide(GhostDBTest))
)

it.each([[], [{}], [{ ttl: 60, prefix: undefined }]])("a store without a prefix is refused: %j", (...options) =>
  expect(() => Reflect.apply(GhostDB.forSchema, undefined, [Schema.String, ...options])).toThrow("prefix is required")
)

describe.each(["server", "exact"] as const)("with the expiry %s, a session of another process's store", (expiry) => {
  const own = GhostDB.forSchema(Schema.String, { prefix: "", expiry })
  const key = "elsewhere:ann"
  const session = { failure: null, expiresAt: 0, versions: { "1": { value: "her token", expiresAt: null } } }

  it.effect.each<readonly [string, ReturnType<Call>, unknown]>([
    ["add", own.add(key, "a note"), "NOT_STORED"],
    ["getOrElse", own.getOrElse(key, note), "a note"]
  ])("outlives %s", ([, call, expected]) =>
    Effect.gen(function* () {
      yield* GhostDB.put(key, session)
      expect(yield* call).toEqual(expected)
      expect(yield* GhostDB.get(key)).toEqual(Option.some(session))
    }).pipe(Effect.provide(GhostDBTest))
  )
})

it.effect("a store refuses the keys of a longer prefix, also of one that is made later, and keeps its others", () =>
  Effect.gen(function* () {
    const short = GhostDB.forSchema(Schema.String, { prefix: "cart" })
    yield* short.put("7", "a note")
    const carts = GhostDB.store("carts", Schema.String, { ttl: "1 hour" })
    GhostDB.forSchema(Schema.String, { prefix: "cart7" })
    yield* carts.put("ann", "tea")
    const writes: ReadonlyArray<ReturnType<Call>> = [short.put("s:ann", "a note"), short.delete("s:ann")]
    for (const write of writes)
      expect(yield* Effect.catchDefect(write, (defect) => Effect.succeed(String(defect)))).toContain(
        "rename one of them"
      )
    expect(yield* short.getOrElse("s:ann", note)).toBe("a note")
    expect([yield* carts.get("ann"), yield* short.get("7")]).toEqual([Option.some("tea"), Option.some("a note")])
  }).pipe(Effect.provide([GhostDBTest, recorder().layer]))
)
