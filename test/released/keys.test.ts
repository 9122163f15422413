/** Keys whose text has changed since 0.1.0, while processes of both releases run. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Redacted, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { load, type Release, sources } from "./releases.js"

const released = await load("0.1.0-7e3bb5f")

const byRoles = ({ GhostDB }: Release) =>
  GhostDB.forSchema(Schema.String, { prefix: "roles:", key: Schema.ReadonlySet(Schema.String), expiry: "exact" })

const [before, after] = [byRoles(released), byRoles(sources)]

it.effect("each kind of write removes what the release has for a Set in the same order", () =>
  Effect.gen(function* () {
    const roles = new Set(["viewer", "editor"])
    const writes: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
      after.put(roles, "new"),
      after.putMany([[roles, "new"]]),
      after.refresh(roles, Effect.succeed("new")),
      after.expire(roles, { keepStale: true }),
      after.delete(roles),
      after.deleteMany([roles])
    ]
    for (const write of writes) {
      yield* before.put(roles, "old")
      yield* write
      expect(yield* before.get(roles)).toEqual(Option.none())
    }
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a Set that is filled in order is one entry for both releases", () =>
  Effect.gen(function* () {
    const roles = new Set(["editor", "viewer"])
    yield* before.put(roles, "old")
    expect(yield* after.get(new Set(["viewer", "editor"]))).toEqual(Option.some("old"))
    yield* before.delete(roles)
    expect(yield* after.get(roles)).toEqual(Option.none())
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("the entries of a secret are apart, and a tag ends those of both releases", () =>
  Effect.gen(function* () {
    const options = {
      prefix: "owner:",
      key: Schema.Redacted(Schema.String),
      expiry: "exact",
      tags: ["owners"]
    } as const
    const stores = [released, sources].map(({ GhostDB }) => GhostDB.forSchema(Schema.Number, options))
    const token = Redacted.make("hunter2")
    for (const expireTags of [released.GhostDB.expireTags, GhostDB.expireTags]) {
      expect(yield* Effect.forEach(stores, (store, at) => store.getOrElse(token, Effect.succeed(at)))).toEqual([0, 1])
      yield* expireTags(["owners"])
      expect(yield* Effect.forEach(stores, (store) => store.get(token))).toEqual([Option.none(), Option.none()])
    }
  }).pipe(Effect.provide(GhostDBTest))
)
