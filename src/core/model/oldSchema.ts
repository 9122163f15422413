/** Recognizes a schema of the package `@effect/schema`, which has become the module `effect/Schema`. */
import * as Predicate from "effect/Predicate"
import { illegal } from "./shown.ts"

/** `@effect/schema` exports this symbol as `TypeId`. */
const typeId = Symbol.for("@effect/schema/Schema")

/** Throws a helpful error for a schema of `@effect/schema`. The usual message would only call it a function. */
export const refuseOldSchema = (schema: unknown): void => {
  if (!Predicate.hasProperty(schema, typeId)) return
  throw illegal('the schema is from @effect/schema, which has moved into Effect: import it from "effect/Schema"')
}
