/** Describes the arguments and options of commands, for the parser, the help and the shell completions. */

import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import type { Parser } from "./values.ts"

export interface Parameter<A = unknown> {
  /** A setting is an option with a value, and a flag is an option without one. */
  readonly kind: "argument" | "setting" | "flag"
  /** An option's name without the hyphens, or an argument's as in the usage line: `KEY`, or `[KEY]` if optional. */
  readonly name: string
  /** What stands for a setting's value in the help. */
  readonly placeholder?: string | undefined
  /** All texts that a setting accepts, if they are few. */
  readonly choices?: ReadonlyArray<string> | undefined
  readonly description: string
  /** The environment variable that is read if the option is not given. */
  readonly variable?: string
  /** Whether it may be given several times. The values of an option are joined by line feeds. */
  readonly repeats?: boolean
  readonly parse: Parser<A>
  readonly defaultValue: A
}

/** The parameters of a command, by the names under which its body gets their values. */
export interface Table {
  readonly [member: string]: Parameter | Table
}

export type Values<T> = { readonly [K in keyof T]: T[K] extends Parameter<infer A> ? A : Values<T[K]> }

/** The texts that a user gave, by the names of their parameters. */
export type RawArgs = ReadonlyMap<string, string>

/** An option with a value and a default. `usage` is its name and its placeholder: `ttl TIME`. */
export const setting = <A>(
  usage: string,
  description: string,
  parse: Parser<A>,
  defaultValue: NoInfer<A>
): Parameter<A> => {
  const [name = "", placeholder = parse.choices?.join(" | ")] = usage.split(" ")
  return { kind: "setting", name, placeholder, choices: parse.choices, description, parse, defaultValue }
}

/** A {@link setting} without a default. */
export const optional = <A>(usage: string, description: string, parse: Parser<A>): Parameter<Option.Option<A>> =>
  setting(usage, description, (text) => Result.map(parse(text), Option.some), Option.none())

export const flag = (name: string, description: string): Parameter<boolean> => ({
  ...setting(name, description, (text) => Result.succeed(text === "true"), false),
  kind: "flag"
})

export const argument = <A>(self: Parameter<A>): Parameter<A> => ({ ...self, kind: "argument" })

/**
 * The last argument of a command, which takes all remaining words. They reach its parser as a JSON array, since a word
 * may hold anything.
 */
export const words = (name: string, description: string): Parameter<ReadonlyArray<string>> => ({
  ...argument(
    setting<ReadonlyArray<string>>(`${name}...`, description, (text) => Result.succeed(JSON.parse(text)), [])
  ),
  repeats: true
})

/** An argument's name as a plain word: `value` for `[VALUE]`. */
export const wordOf = ({ name }: Parameter): string => name.replace(/\W/g, "").toLowerCase()

const isParameter = (row: Parameter | Table): row is Parameter => typeof row.kind === "string"

export const parametersOf = (table: Table): ReadonlyArray<Parameter> =>
  Object.values(table).flatMap((row) => (isParameter(row) ? [row] : parametersOf(row)))

/** Parses the values of all parameters, or says what is wrong with the first that cannot be parsed. */
export const valuesOf = <T extends Table>(table: T, given: RawArgs): Result.Result<Values<T>, string> => {
  const values = Record.map(table, (row: Parameter | Table): Result.Result<unknown, string> => {
    if (!isParameter(row)) return valuesOf(row, given)
    const text = given.get(row.name)
    if (text === undefined) return Result.succeed(row.defaultValue)
    const source = `--${row.name}${row.variable === undefined ? "" : ` or $${row.variable}`}`
    return Result.mapError(row.parse(text), (expected) => `${source} is ${expected}, not ${JSON.stringify(text)}`)
  })
  // The cast is safe, because each member of the table has the value that its own parser made.
  return Result.all(values) as Result.Result<Values<T>, string>
}
