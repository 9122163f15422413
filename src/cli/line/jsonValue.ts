/** Reads a value that a user has typed as JSON. */
import * as Effect from "effect/Effect"
import type { Json } from "../../core/model/Json.ts"
import { isTooDeep } from "../../core/model/JsonLosses.ts"
import { shorten } from "../../core/model/shown.ts"
import { UsageError } from "../terminal/exit.ts"
import { firstInexact } from "./numbers.ts"

/** The advice that an error gives: for a text that is not JSON, and for a number that would not be stored exactly. */
export interface StoreAdvice {
  readonly notJson: string
  readonly inexact: string
}

/** Fails if the text is not JSON, or if the value would not come back as it was typed. */
export const parseValue = Effect.fnUntraced(function* (
  text: string,
  advice: StoreAdvice
): Effect.fn.Return<Json, UsageError> {
  const value = yield* Effect.try({
    try: (): Json => JSON.parse(text),
    catch: (error) =>
      new UsageError({
        message: `the value is not JSON: ${error instanceof Error ? error.message : String(error)}; ${advice.notJson}`
      })
  })
  const inexact = firstInexact(text)
  if (inexact !== undefined) {
    const { stored, written } = inexact
    return yield* new UsageError({
      message: `the number ${shorten(written)} would be stored as ${stored}: ${advice.inexact}`
    })
  }
  if (isTooDeep(value)) {
    return yield* new UsageError({
      message: `the value is nested too deeply, in thousands of arrays or objects; ${advice.notJson}`
    })
  }
  if (hasHalfCharacter(value)) {
    return yield* new UsageError({
      message: "the value has half of a character (a lone surrogate), which is not stored"
    })
  }
  return value
})

/** `JSON.stringify` escapes only those surrogates that are alone. */
const hasHalfCharacter = (value: Json): boolean => /\\ud[89a-f]/.test(JSON.stringify(value).replaceAll("\\\\", ""))
