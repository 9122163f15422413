/** Who may use a node that has a token. */

import { createHash, timingSafeEqual } from "node:crypto"

/** Whether a request with this `Authorization` header may be answered. */
export type Access = (authorization: string | undefined) => boolean

/** Any request. */
export const open: Access = () => true

const digest = (text: string): Buffer => createHash("sha256").update(text).digest()

/**
 * What follows `Bearer` in the header. Strangers send it: one pattern for all of it would take quadratic time for
 * blanks.
 */
const credentialsOf = (authorization: string): string =>
  authorization.slice(/^bearer +/i.exec(authorization)?.[0].length ?? authorization.length).trimEnd()

/**
 * Those with `Authorization: Bearer <token>` and one of the tokens; any, if there is none. The comparison takes the
 * same time whatever they sent.
 */
export const bearer = (tokens: ReadonlyArray<string>): Access => {
  if (tokens.length === 0) return open
  const expected = tokens.map(digest)
  return (authorization = "") => {
    const given = digest(credentialsOf(authorization))
    return expected.filter((token) => timingSafeEqual(given, token)).length > 0
  }
}
