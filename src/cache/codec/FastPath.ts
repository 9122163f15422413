/**
 * Tries the fast parser of a schema before Effect's parser. If the fast parser does not finish a value, Effect's parser
 * starts over with the original input, so the result is always what Effect's parser would give.
 */

import type * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"
import * as Fibers from "../../core/runtime/Fibers.js"
import * as Parsers from "./Parsers.js"
import * as SafeDecode from "./SafeDecode.js"

/**
 * Makes a faster function with the same results as `byEffect(schema)`. It either decodes JSON, or encodes a value and
 * checks that the result is JSON. Its second argument, `extra`, is only passed on to the function that `byEffect`
 * makes.
 */
export const make = <A, I, R, In, With, Out, E>(
  schema: Schema.Schema<A, I, R>,
  mode: "read" | "write",
  byEffect: (schema: Schema.Schema<A, I, R>) => (input: In, extra: With) => Effect.Effect<Out, E, R>
): ((input: In, extra: With) => Effect.Effect<Out, E, R>) => {
  let parser: Parsers.Parser | undefined = Parsers.of(schema.ast, mode)
  const fast = (input: In): unknown => {
    if (parser === undefined) return Parsers.unfit
    try {
      const result = parser(input, 0)
      return result === undefined && mode === "write" ? Parsers.unfit : result
    } catch (thrown) {
      // A schema that runs effects would otherwise be parsed twice for every value.
      if (thrown === Parsers.needsFiber) parser = undefined
      else if (thrown !== Parsers.handOver) throw thrown
      return Parsers.unfit
    }
  }
  let slow: ReturnType<typeof byEffect> | undefined
  return (input, extra) => {
    const result = fast(input)
    // The parser has checked the result against the schema.
    if (result !== Parsers.unfit) return Fibers.succeed(result as Out)
    slow ??= byEffect(schema)
    // Effect's parser may write to its input, and JSON that callers share is frozen. A copy has the same type.
    return slow(mode === "read" && Object.isFrozen(input) ? (SafeDecode.copy(input) as In) : input, extra)
  }
}
