/**
 * Finds the parts of a cache key that its JSON no longer shows: secrets, Sets, Maps and `undefined`. They need care
 * when the JSON becomes the key's text on the server, which must be the same for equal keys, and show no secret.
 */

import * as Redacted from "effect/Redacted"
import { isUnordered } from "../codec/Difference.ts"

export interface Contents {
  /** Whether the key holds a `Redacted`. The server then gets only a digest of the text. */
  readonly hasSecret: boolean
  /**
   * The sizes of the key's Sets and Maps that have more than one item. In JSON they are lists, which must be sorted so
   * that the order of insertion does not count. Only a list of one of these sizes can be one of them.
   */
  readonly sizes: ReadonlySet<number>
  /** A schema may encode such a member as `null`. It is removed, so that `{ a: undefined }` gets the text of `{}`. */
  readonly undefinedMembers: ReadonlyArray<readonly [owner: object, name: string]>
}

export const of = (key: unknown): Contents => {
  let hasSecret = false
  const sizes = new Set<number>()
  const undefinedMembers: Array<readonly [object, string]> = []
  // The loop also visits what is added while it runs, and each object once, so that a cycle ends.
  const parts = new Set([key])
  for (const part of parts) {
    if (typeof part !== "object" || part === null || ArrayBuffer.isView(part)) continue
    let inner: ReadonlyArray<unknown>
    if (Redacted.isRedacted(part)) {
      hasSecret = true
      inner = [Redacted.value(part)]
    } else if (isUnordered(part)) {
      inner = [...part]
      if (inner.length > 1) sizes.add(inner.length)
    } else if (Array.isArray(part)) inner = part
    else {
      inner = Object.values(part)
      for (const [at, name] of Object.keys(part).entries()) {
        if (inner[at] === undefined) undefinedMembers.push([part, name])
      }
    }
    for (const one of inner) if (typeof one === "object") parts.add(one)
  }
  return { hasSecret, sizes, undefinedMembers }
}
