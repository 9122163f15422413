/** Options that name a file. */

import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import { decodeText } from "../../client/discovery/PathOrUrl.ts"
import { UsageError } from "../terminal/exit.ts"
import { fileErrorText } from "../terminal/faults.ts"
import { tokenVariable } from "./values.ts"

/** The text of the file that an option names. It may be in UTF-16, as Windows saves it. */
export const readText = (option: string, file: string): Effect.Effect<string, UsageError, FileSystem.FileSystem> =>
  Effect.flatMap(FileSystem.FileSystem, (fs) => fs.readFile(file)).pipe(
    Effect.map(decodeText),
    Effect.mapError((error) => new UsageError({ message: `${option}: ${fileErrorText(error)}` }))
  )

/**
 * The option's text, or the content of the file that it names after an `@`. A file keeps a secret from other users of
 * the machine, who can read a command line.
 */
export const secretOf = (option: string, value: string): Effect.Effect<string, UsageError, FileSystem.FileSystem> =>
  value.startsWith("@") ? Effect.map(readText(option, value.slice(1)), (text) => text.trim()) : Effect.succeed(value)

const tokenSource = `--token or $${tokenVariable}`

/** Reads the tokens of `--token` or its variable, one a line, from its text or from the file that it names. */
export const tokensOf = (value: string): Effect.Effect<ReadonlyArray<string>, UsageError, FileSystem.FileSystem> =>
  Effect.flatMap(secretOf(tokenSource, value), (text) => {
    const tokens = text
      .split(/\r\n?|\n/)
      .map((line) => line.trim())
      .filter((line) => line !== "")
    return tokens.length > 0 && tokens.every((token) => /^[\x21-\x7e]+$/.test(token))
      ? Effect.succeed(tokens)
      : new UsageError({ message: `${tokenSource} is at least one visible ASCII character, without blanks` })
  })
