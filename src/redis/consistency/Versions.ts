/** Lets a tag expire on a server that is full and evicts nothing. Its entries would otherwise keep their old values. */
import type { OnReply, ServerConnection } from "../connection/Connection.js"
import * as Scripts from "./ClaimScripts.js"
import { entryArgs } from "./Claims.js"

/**
 * Takes the reply to the `SET` of a tag's version, and writes it by a script if the server is full. Where that fails too,
 * the version is removed, which ends the entries that have recorded it. The refusal then stands, so it is retried.
 */
export const despiteFull =
  (connection: ServerConnection, key: string, text: string | Buffer, seconds: number, onReply: OnReply): OnReply =>
  (refusal, reply) => {
    if (refusal?.detail.startsWith("OOM") !== true) return onReply(refusal, reply)
    Scripts.replace.run(connection, key, ["", ...entryArgs(text, seconds)], (fault) => {
      if (fault === undefined) onReply(undefined, "OK")
      else connection.send("unlink", [key], () => onReply(refusal, reply))
    })
  }
