import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { expect, it } from "vitest"

/** A schema of `@effect/schema` is a class with this symbol. */
const old = Object.assign(class {}, { [Symbol.for("@effect/schema/Schema")]: {} }) as never
const [ttl, load] = ["1 hour", () => Effect.succeed("")] as const

it.each(
  Object.entries({
    "a store": () => GhostDB.store("a", old, { ttl }),
    "a store's key": () => GhostDB.store("a", Schema.String, { ttl, key: old }),
    forSchema: () => GhostDB.forSchema(old, { prefix: "" }),
    "a function's arguments": () => GhostDB.memoize("a", load, { ttl, args: old, schema: Schema.String }),
    "a rule's column": () => Outbox.rule({ name: "a", table: "a", columns: { id: old }, tags: () => [] })
  })
)("a schema of @effect/schema for %s gets a message that says where Schema is", (_, make) => {
  expect(make).toThrow('import it from "effect/Schema"')
})
