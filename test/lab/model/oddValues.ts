/**
 * Reads and puts values that JSON could change. Each key has one right value at all times, so no trouble excuses
 * another, and these calls need no history.
 */
import { isDeepStrictEqual } from "node:util"
import { Effect, Option, Result, Schema } from "effect"
import type { AnySchema } from "../../support/schemas.ts"
import { spoil } from "../../support/values.ts"
import * as Audits from "./audits.ts"
import type { Odd } from "./Program.ts"
import type { Act, Scene } from "./Scene.ts"

const [User, Admin] = [Schema.Struct({ id: Schema.Int }), Schema.Struct({ id: Schema.Int, since: Schema.Date })]

/** `isChanged` says that the schema would give the value back as another. */
const kinds: Record<Odd["kind"], { schema: AnySchema; make: () => unknown; isChanged?: true }> = {
  undefined: { schema: Schema.Array(Schema.NullishOr(Schema.Int)), make: () => [null, undefined] },
  proto: { schema: Schema.Record(Schema.String, Schema.Int), make: () => JSON.parse('{ "__proto__": 1 }') },
  dates: { schema: Schema.ReadonlySet(Admin), make: () => new Set([{ id: 1, since: new Date(0) }]) },
  union: { schema: Schema.Union([User, Admin]), make: () => ({ id: 1, since: new Date(0) }), isChanged: true },
  unknown: { schema: Schema.Struct({ at: Schema.Unknown }), make: () => ({ at: new Date(0) }), isChanged: true }
}

/** R16: a caller gets what was given, whatever other callers do to their values, and a put that would change it fails. */
export const odd = ({ by, code, history, say }: Scene, { kind, puts }: Odd): Act => {
  const { isChanged = false, make, schema } = kinds[kind]
  const store = code.GhostDB.store("odd", schema, { ttl: "1 hour", prefix: `odd-${kind}:` })
  const breach = (rule: string) => void history.breaches.push({ rule, detail: `client ${by.client}, ${kind}` })
  const isAudited = Audits.checksSharedValues(history.program, history.program.clients[by.client]!)
  const check = (value: unknown) => {
    if (!isDeepStrictEqual(value, make())) breach("R16, a value that has changed")
    // A shared value throws.
    if (!isAudited) Result.try(() => spoil(value))
  }
  say(`${puts ? "puts" : "loads"} an odd value: ${kind}`)
  if (!puts) return Effect.map(store.getOrElse("k", Effect.delay(Effect.sync(make), 1)), check)
  return Effect.flatMap(Effect.result(store.put("k", make())), (put) => {
    const isRefused = Result.isFailure(put) && put.failure._tag === "SchemaError"
    if (isRefused !== isChanged) breach(isChanged ? "R16, a put that changes its value" : "R16, a refused put")
    return Effect.asVoid(Effect.map(store.get("k"), Option.map(check)))
  })
}
