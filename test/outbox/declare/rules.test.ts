/** What the outbox refuses before it meets a database. */
import { assert, describe, it } from "@effect/vitest"
import { Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { ofUsers, users } from "../support.ts"

const valid = { name: "users", table: "users", tags: () => ["users"] }

describe("Outbox.rule", () => {
  it.each([
    [{ name: "" }, /name is a name of 1 to 40 bytes/],
    [{ name: "é".repeat(21) }, /name is a name of 1 to 40 bytes/],
    [{ table: "t".repeat(64) }, /table is a name of 1 to 63 bytes/],
    [{ table: undefined }, /table is a name/],
    [{ schema: "a\0b" }, /schema is a name/],
    [{ columns: ["id"] }, /columns has a schema for each name/],
    [{ tags: undefined }, /a rule has keys, tags or both/],
    [{ tags: ["users"] }, /as functions of a row/],
    [{ keys: () => [1] }, /keys need a store/],
    [{ namespace: "acme" }, /namespace is a function of a row/]
  ])("refuses %j", (wrong, message) => {
    assert.throws(() => Outbox.rule({ ...valid, ...wrong } as never), message)
  })

  it("refuses keys without a namespace for a store that demands one", () => {
    const store = GhostDB.store("name", Schema.String, { ttl: 60, namespace: "required" })
    assert.throws(() => Outbox.rule({ ...valid, store, keys: () => ["1"] }), /demands a namespace/)
  })

  it("has the types of the columns and of the store's keys", () => {
    const columns = { id: Schema.NumberFromString, name: Schema.String }
    // @ts-expect-error The store's keys are numbers.
    Outbox.rule({ ...valid, columns, store: users, keys: (row) => [row.name] })
    // @ts-expect-error The rule has no such column.
    Outbox.rule({ ...valid, columns, tags: (row) => [row.team] })
    // @ts-expect-error A column arrives as a text.
    Outbox.rule({ ...valid, columns: { id: Schema.Number } })
    const rule = Outbox.rule({ ...valid, columns, store: users, keys: (row) => [row.id] })
    assert.deepStrictEqual(rule.columns, ["id", "name"])
  })
})

describe("Outbox.migration and Outbox.layer", () => {
  it("refuse two rules of one name, and anything but a list of rules", () => {
    for (const make of [Outbox.migration, Outbox.layer]) {
      assert.throws(() => make([ofUsers(), ofUsers()]), /two rules have the name "users"/)
      assert.throws(() => make(ofUsers() as never), /an array of what Outbox.rule returns/)
      assert.throws(() => make([valid as never]), /an array of what Outbox.rule returns/)
    }
  })

  it("refuse a pollInterval of 0, of 2 hours, or without a unit", () => {
    for (const pollInterval of ["0 millis", "2 hours", 200]) {
      assert.throws(() => Outbox.layer([], { pollInterval } as never), /pollInterval is/)
    }
  })
})
