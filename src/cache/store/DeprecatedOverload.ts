/**
 * Lets the editor mark a cached function that has a parameter which its option `args` lacks. Such a definition must
 * still compile, so it selects a second, deprecated overload.
 *
 * Both overloads have two type parameters for this. `Fn` is the type of the user's function. `AtCall` is `object` in each
 * call, but `unknown` where `Parameters` looks at the signature.
 */
import type { Args } from "./Arguments.ts"

/**
 * The rest parameter that selects the overload. It is empty if `Expected` says rightly whether `Fn` has more parameters
 * than `P`, and otherwise it demands a further argument. The compiler leaves an overload with the wrong number of
 * arguments out of its messages, so these stay as short as those of a single signature.
 */
export type IfDropping<Expected extends boolean, Fn, P extends Args, AtCall> =
  Decided<Drops<Fn, P, AtCall>, AtCall> extends Expected | "pending" ? [] : [never]

/** The answer is pending in the compiler's first pass over a call, which skips lambdas and generic functions. */
type Drops<Fn, P extends Args, AtCall> = 0 extends Fn & 1
  ? [false]
  : [Fn] extends [(...args: infer Declared) => unknown]
    ? number extends P["length"]
      ? [false]
      : HasParameter<Declared, `${Required<P>["length"] & number}`, AtCall>
    : unknown extends Fn
      ? ["pending"]
      : [false]

/** A parameter of the type `void`, as in a `SqlSchema` without a request, does not count. */
type HasParameter<Declared extends Args, At, AtCall> = At extends keyof Declared
  ? Decided<IsVoid<Declared[At]>, AtCall> extends true
    ? [false]
    : [true]
  : number extends Declared["length"]
    ? [true]
    : [false]

/** The keys tell `void` from `any`. */
type IsVoid<T> = [T, keyof T] extends [ReturnType<() => void>, never] ? [true] : [false]

/**
 * In generic code the compiler leaves a condition open, and neither overload would fit. Inferring from an open condition
 * gives all its answers, which count as false. Without `AtCall`, that would happen where the overload is declared.
 */
type Decided<Answer, AtCall> =
  Array<Answer> & AtCall extends Array<{ 0: infer Known }> ? (false extends Known ? false : Known) : false

/**
 * Lets the deprecated overload take any options while its function is pending, so that wrong ones are not reported twice.
 * `R` is the function's requirements, which are known if the call has explicit type arguments.
 */
// biome-ignore lint/suspicious/noExplicitAny: any other type would widen the options of a generic function that passes them on
export type WhilePending<Fn, R, AtCall> = unknown extends AtCall ? never : unknown extends Fn & R ? any : never

/** Infers the type parameters in `T` from an argument. It is `unknown` in a call, so messages do not show it. */
export type Inferring<T, AtCall> = unknown extends AtCall ? T : unknown
