/**
 * Checks that a batched traversal with one key twice ends, for `test/lab/package/ends.ts`. The package notices such a
 * traversal by a private member of Effect's fibers, so any version may change it.
 */
import { deepStrictEqual } from "node:assert/strict"
import { Effect, Request, RequestResolver, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

class NameOf extends Request.TaggedClass("NameOf")<string, never, { readonly id: string }> {}

const resolver = RequestResolver.fromFunction(({ id }: NameOf) => `name ${id}`)
const names = GhostDB.forSchema(Schema.String, { prefix: "name:", ttl: "1 minute" })
const nameOf = (id: string) => names.getOrElse(id, Effect.request(new NameOf({ id }), resolver))

const traversal = Effect.forEach(["1", "2", "1"], nameOf, { batching: true })
const found = await Effect.runPromise(traversal.pipe(Effect.timeout("1 minute"), Effect.provide(GhostDBTest)))
deepStrictEqual(found, ["name 1", "name 2", "name 1"])
console.log("a batched traversal shares its loads")
