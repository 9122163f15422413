/** Reads the fields from the JSON body of a request that the page of `ghostdb ui` has sent. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { UsageError } from "../../terminal/exit.ts"

export const textIn = (body: unknown, name: string): string => {
  const value = typeof body === "object" && body !== null ? Reflect.get(body, name) : undefined
  return typeof value === "string" ? value : ""
}

/** The key as it was typed: blanks at its ends belong to it. */
export const keyIn = (body: unknown): Effect.Effect<string, UsageError> => {
  const key = textIn(body, "key")
  return key === "" ? new UsageError({ message: "a key is needed" }) : Effect.succeed(key)
}

export const namespaceIn = (body: unknown): Option.Option<string> =>
  Option.liftPredicate(textIn(body, "namespace"), (name) => name !== "")
