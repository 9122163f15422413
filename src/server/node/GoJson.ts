/** JSON as Go's `encoding/json` writes it. */

import { stringOf } from "../../model/JsonCodec.js"
import { JsonDocument } from "./JsonDocument.js"

const document = new JsonDocument(0)

/** A JSON text as Go writes what it says; the text itself if it is not JSON, or nested too deeply for Go. */
export const goJson = (json: string): string => (document.read(json) === undefined ? stringOf(document.json(0)) : json)

/**
 * What Go writes differently from `JSON.stringify`. Each is searched separately, which is many times faster than a
 * pattern.
 */
const unlikeGo = ["<", ">", "&", "\u2028", "\u2029", "\\ud"]

/** A string as Go writes it: `<`, `>`, `&`, U+2028 and U+2029 escaped, a lone surrogate lost. */
export const goString = (text: string): string => {
  const json = JSON.stringify(text)
  return unlikeGo.some((part) => json.includes(part)) ? goJson(json) : json
}
