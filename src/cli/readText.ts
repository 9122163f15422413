import * as FileSystem from "@effect/platform/FileSystem"
import * as Effect from "effect/Effect"
import { decodeText } from "../discovery/Source.js"
import { UsageError } from "./exit.js"

/** The text of the file that an option names. It may be in UTF-16, as Windows saves it. */
export const readText = (option: string, file: string): Effect.Effect<string, UsageError, FileSystem.FileSystem> =>
  Effect.flatMap(FileSystem.FileSystem, (fs) => fs.readFile(file)).pipe(
    Effect.map(decodeText),
    Effect.mapError((error) => new UsageError({ message: `${option}: ${error.message}` }))
  )
