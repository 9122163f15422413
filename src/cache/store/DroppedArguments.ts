/**
 * Reports a parameter that a cached function declares and its option `args` lacks, in the editor and in the log. Such
 * an argument is dropped, so page 2 would be page 1. It is no error, because a program may leave it out on purpose.
 */
import * as Effect from "effect/Effect"
import * as Service from "../../core/backend/Service.js"
import type { GhostDBService } from "../../core/model/GhostDBService.js"
import * as Warnings from "../Warnings.js"
import type { Args } from "./Arguments.js"

/**
 * The rest parameter that selects one of two overloads. It is empty if `Expected` says rightly whether the function `Fn`
 * has more parameters than `P`, and otherwise it demands a further argument. The compiler leaves an overload with the
 * wrong number of arguments out of its messages, so these stay as short as those of a single signature.
 */
export type IfDropping<Expected extends boolean, Fn, P extends Args, AtCall> =
  IsCertain<Drops<Fn, P>, AtCall> extends Expected ? [] : [never]

type Drops<Fn, P extends Args> = 0 extends Fn & 1
  ? [false]
  : number extends P["length"]
    ? [false]
    : [Fn] extends [(...args: infer Declared) => unknown]
      ? number extends Declared["length"]
        ? [true]
        : `${Required<P>["length"] & number}` extends keyof Declared
          ? [true]
          : [false]
      : [false]

/**
 * In generic code the compiler leaves a condition open, and neither overload would fit. Inferring from an open condition
 * gives `boolean`, which counts as false. `AtCall` is a type parameter of the overload that each call sets to `unknown`.
 * Without it, this would be decided where the overload is declared.
 */
type IsCertain<Answer, AtCall> =
  Array<Answer> & AtCall extends Array<{ 0: infer Known }> ? (false extends Known ? false : true) : false

/** Infers `Fn` from an argument, and is `unknown` in a call, so that messages do not show the function's type twice. */
export type Inferring<Fn, AtCall> = [AtCall] extends [never] ? Fn : unknown

/** A cached function whose `args` describe `arity` of the parameters that it has `declared`. */
export interface Definition<Self> {
  readonly name: string
  readonly arity: number
  readonly declared: number
  readonly client: Effect.Effect<GhostDBService, never, Self>
}

/** Makes `call` warn when it gets a defined argument for a parameter that `args` lacks. */
export const reporting = <Self, A, E, R>(
  { arity, client, declared, name }: Definition<Self>,
  call: (...args: Args) => Effect.Effect<A, E, R>
): ((...args: Args) => Effect.Effect<A, E, R | Self>) => {
  if (declared <= arity) return call
  const warn = Effect.flatMap(client, (db) => Warnings.droppedArgument(Service.backendOf(db).context, name))
  return (...given) =>
    given.slice(arity, declared).some((arg) => arg !== undefined)
      ? Effect.zipRight(warn, call(...given))
      : call(...given)
}

/** The definition with the client of the running fiber. */
export const bound = <Self>(definition: Definition<Self>): Effect.Effect<Definition<never>, never, Self> =>
  Effect.map(definition.client, (db) => ({ ...definition, client: Effect.succeed(db) }))
