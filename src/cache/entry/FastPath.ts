/** Tries the fast parser of a schema before Effect's, which has the last word on every value that the first refuses. */

import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Fibers from "../../runtime/Fibers.js"
import * as Parsers from "./Parsers.js"
import * as Replay from "./Replay.js"

/**
 * A function with the results of the one that `byEffect` makes of the schema, which either decodes JSON or encodes a
 * value and checks that the result is JSON. Its second argument is only passed on.
 */
export const make = <A, I, R, In, With, Out, E>(
  schema: Schema.Schema<A, I, R>,
  mode: "read" | "write",
  byEffect: (schema: Schema.Schema<A, I, R>) => (input: In, extra: With) => Effect.Effect<Out, E, R>
): ((input: In, extra: With) => Effect.Effect<Out, E, R>) => {
  const ast = Replay.onTape(schema.ast)
  const parser = Parsers.of(ast, mode)
  const fast = (input: In): unknown => {
    try {
      const result = parser(input, 0)
      return result === undefined && mode === "write" ? Parsers.unfit : result
    } catch (thrown) {
      if (thrown === Parsers.handOver) return Parsers.unfit
      throw thrown
    }
  }
  let slow: ReturnType<typeof byEffect> | undefined
  return (input, extra) => {
    const tape: Replay.Tape = []
    const result = Replay.record(tape, fast, input)
    // The parser has checked the result against the schema.
    if (result !== Parsers.unfit) return Fibers.succeed(result as Out)
    slow ??= byEffect(Schema.make(ast))
    const parse = slow
    return Replay.play(tape, (input) => parse(input, extra), input)
  }
}
