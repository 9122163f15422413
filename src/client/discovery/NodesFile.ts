/**
 * The nodes file: one node address a line, from a file or a URL that is watched.
 *
 * An address is an IPv4 address, a host name or an IPv6 address in brackets, each with an optional `:port`. It is kept
 * exactly as written, because the ring hashes it: `10.0.0.1` and `10.0.0.1:7991` are two nodes to the ring.
 *
 * The comment `# ghostdb: replicas=500` sets the number of points that each node has on the ring.
 *
 * A file of more than 4 MiB is refused without being read. A pipe or a device has no size, so `readFile` and `watchFile`
 * refuse it only after the program's `FileSystem` has read it.
 *
 * GhostDB's Python and JavaScript SDKs take each line for a node: a file that they share has no comments and no blank
 * lines, and for the JavaScript SDK no final newline.
 */

import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type * as HttpClient from "effect/http/HttpClient"
import * as Path from "effect/Path"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import type { Changes } from "./Files.ts"
import type { WatchFileOptions } from "./FileWatch.ts"
import * as FileWatch from "./FileWatch.ts"
import type { Parsed } from "./Parse.ts"
import type { WatchUrlOptions } from "./UrlWatch.ts"
import type { Watched } from "./WatchedSource.ts"

export { type Endpoint, parseAddress } from "../../core/model/NodeAddress.ts"
export type { NodeList } from "../../core/model/NodeList.ts"
export type { WatchFileOptions } from "./FileWatch.ts"
export { type Parsed, parse, validate, type Warning } from "./Parse.ts"
export { isUrl, redact } from "./PathOrUrl.ts"
export type { WatchUrlOptions } from "./UrlWatch.ts"
export type { RemovalOptions, Watched } from "./WatchedSource.ts"

// The watcher of URLs is loaded on demand, because `HttpClient` takes long to load, and most programs read a file.
const urls = Effect.promise(() => import("./UrlWatch.ts"))

/**
 * Reads the nodes file at a path once. The parser's warnings are logged.
 *
 * @category reading
 * @since 0.1.0
 */
export const readFile = (file: string): Effect.Effect<Parsed, NodesFileError, FileSystem.FileSystem> =>
  Effect.flatMap(FileSystem.FileSystem, (fs) => FileWatch.read(fs, file))

/**
 * Watches the nodes file at a path. Fails if the file is missing or does not parse at first; later that is logged and
 * the nodes stay the same.
 *
 * The directory is watched, and also that of each symbolic link on the way to the file, so that editors that replace
 * the file, `mv`, Kubernetes' ConfigMaps and switched release folders are seen. A file that is replaced by `rename` is
 * never read half written. When a file is written in place, a node that is listed again within 2 seconds is not
 * removed, and the beginning of its address is not mistaken for a node.
 *
 * @category reading
 * @since 0.1.0
 */
export const watchFile = Effect.fnUntraced(function* (
  file: string,
  options?: WatchFileOptions
): Effect.fn.Return<Watched, NodesFileError, FileSystem.FileSystem | Path.Path> {
  const fs = yield* FileSystem.FileSystem
  const changes: Changes = (directory, matters) => Stream.filter(fs.watch(directory), ({ path }) => matters(path))
  const path = yield* Path.Path
  return yield* FileWatch.watch(fs, changes, path, FileWatch.pin(path, file), options)
})

/**
 * Polls the nodes file at an `http://` or `https://` URL. Fails if it cannot be fetched or does not parse at first;
 * later that is logged and the nodes stay the same.
 *
 * The reply is HTTP 200 with at most 1 MiB of text; its ETag is sent back with the next request, and 304 means no
 * change. Redirections are followed, but not from https to http. Credentials in the URL are sent as HTTP basic
 * authentication. Errors, logs and spans contain neither the credentials nor the query.
 *
 * A reply that looks like an error page is refused: it lists none of the current nodes, and has only words without a
 * digit.
 *
 * @category reading
 * @since 0.1.0
 */
export const watchUrl = (
  url: string,
  options?: WatchUrlOptions
): Effect.Effect<Watched, NodesFileError, HttpClient.HttpClient> =>
  Effect.flatMap(urls, ({ watchUrl }) => watchUrl(url, options))
