/**
 * Makes a schema's parser, which here is simply Effect's. Replaced because Effect 4 needs no second parser: its own is
 * made of closures already, and a program can have it compiled further by importing
 * `effect/schema/SchemaJITCompiler/enable`.
 */

import type * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"

/** Returns Effect's own parser for the schema, which `byEffect` makes. */
export const make = <A, I, R, In, With, Out, E>(
  schema: Schema.Codec<A, I, R, R>,
  _mode: "read" | "write",
  byEffect: (schema: Schema.Codec<A, I, R, R>) => (input: In, extra: With) => Effect.Effect<Out, E, R>
): ((input: In, extra: With) => Effect.Effect<Out, E, R>) => byEffect(schema)
