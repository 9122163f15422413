/**
 * A cached function's arguments beyond those that its option `args` describes. They are not in the key, so a call whose
 * function can see one bypasses the cache. `Effect.forEach` passes an index, which most functions cannot see.
 */
import { illegal } from "../../core/model/shown.ts"

/**
 * The start of a function whose parameters are only names and patterns. A default, a rest, a comment or a quote ends
 * the match, and so does a parenthesis that may not be the last.
 */
const plainParameters = /^(?:(?:async\s+)?[\w$]+\s*=>|[\w$\s*]*\([\w$\s,:{}[\]]*\))/

/**
 * How many arguments a function can see. Its `length` leaves out a parameter with a default and a rest, and a wrapper
 * such as `Effect.fn` or `bind` passes everything on. Only the source text tells those apart.
 */
export const seenBy = (f: (...args: never) => unknown): number => {
  const text = Function.prototype.toString.call(f)
  return plainParameters.test(text) && !/\barguments\b|\[native code\]/.test(text) ? f.length : Infinity
}

/** Takes the place of the key encoder. A read whose key is refused runs its load, and logs this reason. */
export const refuse = (): never => {
  throw illegal(
    "the function has got an argument that its option args lacks; describe it in args, or leave it out by a lambda, as Effect.forEach(ids, (id) => cached(id))"
  )
}
