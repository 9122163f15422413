/**
 * Copies a result that stays in the process, with only what its schema declares. A round trip through JSON gives the
 * same copy, but for a long list takes several times as long as the query.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Copies from "../../cache/codec/Copies.ts"
import * as RoundTripLosses from "../../cache/codec/RoundTripLosses.ts"
import * as Clones from "./Clones.ts"

/**
 * Makes the function that gives a sealed copy. It gives none, and leaves the copy to JSON, if the value does not fit,
 * the schema may change it, or each caller needs instances of its own.
 */
export const make = <A, R>(schema: Schema.Codec<A, unknown, R, R>): ((loaded: A) => Option.Option<A>) => {
  let project: ((loaded: A) => Option.Option<A>) | undefined
  let hasInstances = false
  return (loaded) => {
    if (hasInstances || RoundTripLosses.arePossible(schema.ast)) return Option.none()
    // A suspended schema may not be declared yet when the query is.
    project ??= Schema.decodeUnknownOption(Schema.toType(schema))
    const copy = Option.map(Option.flatten(Option.liftThrowable(project)(loaded)), Clones.ofData)
    hasInstances = Option.exists(copy, (value) => !Copies.seal(value))
    return hasInstances ? Option.none() : copy
  }
}
