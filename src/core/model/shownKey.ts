/** How keys and tags are shown in errors and logs. They are often secrets, such as a session's token. */
import * as Sha256 from "./Sha256.ts"
import { kindOf, quoted } from "./shown.ts"

/**
 * Shows a key or a tag by the start of its SHA-256 digest, which tells it from others and can be checked against a
 * known key. With `showsText`, it shows the text instead.
 */
export const shownKey = (key: unknown, showsText = false): string => {
  if (typeof key !== "string") return kindOf(key)
  return showsText ? quoted(key) : `sha256:${Sha256.hex(key).slice(0, 12)}`
}
