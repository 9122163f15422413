/**
 * Lets a tag be invalidated on a server that is full and evicts nothing. A tag is invalidated by replacing its
 * **version**, a small entry against which the tag's entries are checked. A full server refuses that `SET`, so the
 * entries would keep their old values. But Redis lets a script write once it has removed something, so the fallback is
 * a script that removes the version and then sets it.
 */

import type { OnReply, ServerConnection } from "../connection/Connection.ts"
import * as Scripts from "../connection/LeaseScripts.ts"
import { entryArgs } from "./KeyLeases.ts"

/**
 * Wraps the callback of the write of a tag's version, and tries the script if the server is full. If the script fails
 * too, the version is only removed, which invalidates the entries that have recorded it. The callback then still gets
 * the refusal, so the write is retried. Values in processes' memory record no versions, so `localMarker`, the key whose
 * removal ends all of those, is removed as well.
 */
export const withOomFallback =
  (
    connection: ServerConnection,
    key: string,
    text: string | Buffer,
    seconds: number,
    localMarker: string | undefined,
    onReply: OnReply
  ): OnReply =>
  (refusal, reply) => {
    if (refusal?.detail.startsWith("OOM") !== true) return onReply(refusal, reply)
    Scripts.replace.run(connection, key, [Scripts.noLease, ...entryArgs(text, seconds)], (fault) => {
      if (fault === undefined) return onReply(undefined, "OK")
      const keys = localMarker === undefined ? [key] : [key, localMarker]
      connection.send("unlink", keys, () => onReply(refusal, reply))
    })
  }
