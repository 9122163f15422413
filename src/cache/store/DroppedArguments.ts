/**
 * Warns of an argument for a parameter that a cached function declares, and its option `args` lacks. The argument is
 * dropped, so page 2 would be page 1. That is no error, because a program may leave it out on purpose.
 */
import * as Effect from "effect/Effect"
import * as Service from "../../core/backend/Service.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import * as Warnings from "../Warnings.ts"
import type { Args } from "./Arguments.ts"

/** A cached function whose `args` describe `arity` of the parameters that it has `declared`. */
export interface Definition<Self> {
  readonly name: string
  readonly arity: number
  readonly declared: number
  readonly client: Effect.Effect<GhostDBService, never, Self>
}

/** Makes `call` run `warn` first when it gets a defined argument for a parameter that `args` lacks. */
export const warning = <Self, A, E, R>(
  { arity, declared }: Pick<Definition<Self>, "arity" | "declared">,
  warn: Effect.Effect<void, never, Self>,
  call: (...args: Args) => Effect.Effect<A, E, R>
): ((...args: Args) => Effect.Effect<A, E, R | Self>) => {
  if (declared <= arity) return call
  return (...given) =>
    given.slice(arity, declared).some((arg) => arg !== undefined)
      ? Effect.andThen(warn, call(...given))
      : call(...given)
}

/** {@link warning} with the log of the definition's client. */
export const reporting = <Self, A, E, R>(
  definition: Definition<Self>,
  call: (...args: Args) => Effect.Effect<A, E, R>
): ((...args: Args) => Effect.Effect<A, E, R | Self>) => {
  const { client, name } = definition
  const warn = Effect.flatMap(client, (db) => Warnings.droppedArgument(Service.backendOf(db).context, name))
  return warning(definition, warn, call)
}

/** The definition with the client of the running fiber. */
export const bound = <Self>(definition: Definition<Self>): Effect.Effect<Definition<never>, never, Self> =>
  Effect.map(definition.client, (db) => ({ ...definition, client: Effect.succeed(db) }))
