/**
 * Lets a tag be invalidated on a server that is full and evicts nothing, and so refuses the write of the tag's new
 * version. The tag's entries would otherwise keep their old values.
 */

import type { OnReply, ServerConnection } from "../connection/Connection.ts"
import * as Scripts from "../connection/LeaseScripts.ts"
import { entryArgs } from "./KeyLeases.ts"

/**
 * Wraps the callback of the `SET` of a tag's version, and writes the version by a script if the server is full. If the
 * script fails too, the version is removed, which invalidates the entries that have recorded it. The callback then
 * still gets the refusal, so the write is retried. `marker` is that of `LocalMarker.ts`, and goes with the version.
 */
export const withOomFallback =
  (
    connection: ServerConnection,
    key: string,
    text: string | Buffer,
    seconds: number,
    marker: string | undefined,
    onReply: OnReply
  ): OnReply =>
  (refusal, reply) => {
    if (refusal?.detail.startsWith("OOM") !== true) return onReply(refusal, reply)
    Scripts.replace.run(connection, key, ["", ...entryArgs(text, seconds)], (fault) => {
      if (fault === undefined) onReply(undefined, "OK")
      else connection.send("unlink", marker === undefined ? [key] : [key, marker], () => onReply(refusal, reply))
    })
  }
