/**
 * Watches a local nodes file with `node:fs`, which Bun and Deno have too. Effect's `FileSystem` is not used, because
 * its package for one platform would have to be installed on all platforms.
 */
import { watch } from "node:fs"
import * as fs from "node:fs/promises"
import * as path from "node:path"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import type { Changes, Files } from "./Files.ts"
import * as FileWatch from "./FileWatch.ts"
import { maxFileBytes, TooLarge } from "./SizeLimit.ts"
import type { Watched } from "./WatchedSource.ts"

const asError = (thrown: unknown): Error => (thrown instanceof Error ? thrown : new Error(String(thrown)))

const attempt = <A>(call: (signal: AbortSignal) => Promise<A>): Effect.Effect<A, Error> =>
  Effect.tryPromise({ try: call, catch: asError })

const changesIn = Effect.fnUntraced(function* (directory: string, matters: (changed: string) => boolean) {
  // The queue keeps only the latest event, since one reading of the file covers them all.
  const events = yield* Queue.sliding<Effect.Effect<void, Error>>(1)
  const start = () =>
    watch(directory, (_, name) => {
      if (matters(name ?? "")) Queue.offerUnsafe(events, Effect.void)
    }).on("error", (error) => Queue.offerUnsafe(events, Effect.fail(error)))
  yield* Effect.acquireRelease(Effect.try({ try: start, catch: asError }), (watcher) =>
    Effect.sync(() => watcher.close())
  )
  return Stream.mapEffect(Stream.fromQueue(events), (event) => event)
})

/**
 * Reads a file, and fails beyond `maxFileBytes`. It counts while it reads, because a pipe or a device does not
 * tell its size beforehand.
 */
const readBytes = async (file: string, signal: AbortSignal): Promise<Uint8Array> => {
  const handle = await fs.open(file)
  try {
    const chunk = new Uint8Array(64 * 1024)
    const parts: Array<Uint8Array<ArrayBuffer>> = []
    for (let size = 0; size <= maxFileBytes;) {
      signal.throwIfAborted()
      const { bytesRead } = await handle.read(chunk, 0, chunk.length, null)
      if (bytesRead === 0) return new Blob(parts).bytes()
      parts.push(chunk.slice(0, bytesRead))
      size += bytesRead
    }
    throw new TooLarge()
  } finally {
    await handle.close()
  }
}

const files: Files = {
  readFile: (file) => attempt((signal) => readBytes(file, signal)),
  readLink: (file) => attempt(() => fs.readlink(file)),
  stat: (file) =>
    Effect.map(
      attempt(() => fs.stat(file)),
      (info) => ({
        type: info.isFIFO() ? "FIFO" : "Unknown",
        size: info.size,
        dev: info.dev,
        ino: Option.some(info.ino)
      })
    ),
  open: (file, { flag }) =>
    Effect.acquireRelease(
      attempt(() => fs.open(file, flag)),
      (handle) => Effect.ignore(attempt(() => handle.close()))
    )
}

/** Events of other files are dropped in the watcher's callback, so they cost no step of the stream. */
export const changes: Changes = (directory, matters) => Stream.unwrap(changesIn(directory, matters))

/** Watches a file. A relative path starts at the working directory of this call, however often the effect runs. */
export const watchLocal = (
  file: string,
  options?: FileWatch.WatchFileOptions
): Effect.Effect<Watched, NodesFileError> => FileWatch.watch(files, changes, path, FileWatch.pin(path, file), options)
