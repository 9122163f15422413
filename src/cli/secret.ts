/** Options that may name a file, because other users of a machine can read a command line. */
import type * as FileSystem from "@effect/platform/FileSystem"
import * as Effect from "effect/Effect"
import type { UsageError } from "./exit.js"
import { readText } from "./readText.js"

/** The option's text, or the content of the file that it names after an `@`. */
export const secretOf = (option: string, given: string): Effect.Effect<string, UsageError, FileSystem.FileSystem> =>
  given.startsWith("@") ? Effect.map(readText(option, given.slice(1)), (text) => text.trim()) : Effect.succeed(given)
