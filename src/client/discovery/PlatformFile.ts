/** Reads and watches a nodes file with the program's `FileSystem` and `Path`. */

import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Path from "effect/Path"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import type { Changes } from "./Files.ts"
import * as FileWatch from "./FileWatch.ts"
import type { Parsed } from "./Parse.ts"
import type { Watched } from "./Watched.ts"

/** See {@link NodesFile.readFile}. */
export const readFile = (file: string): Effect.Effect<Parsed, NodesFileError, FileSystem.FileSystem> =>
  Effect.flatMap(FileSystem.FileSystem, (fs) => FileWatch.read(fs, file))

/** See {@link NodesFile.watchFile}. */
export const watchFile = Effect.fnUntraced(function* (
  file: string,
  options?: FileWatch.WatchFileOptions
): Effect.fn.Return<Watched, NodesFileError, FileSystem.FileSystem | Path.Path> {
  const fs = yield* FileSystem.FileSystem
  const changes: Changes = (directory, matters) => Stream.filter(fs.watch(directory), ({ path }) => matters(path))
  const path = yield* Path.Path
  return yield* FileWatch.watch(fs, changes, path, FileWatch.pin(path, file), options)
})
