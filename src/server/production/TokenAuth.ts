/** Who may use a node that has a token. */

import { createHash, timingSafeEqual } from "node:crypto"

/** Whether a request with this `Authorization` header may be answered. */
export type Access = (authorization: string | undefined) => boolean

export const open: Access = () => true

const digest = (text: string): Buffer => createHash("sha256").update(text).digest()

/**
 * Returns the token that follows `Bearer` in an `Authorization` header. Anyone can send that header, and one regular
 * expression for the whole header would take quadratic time on many blanks.
 */
const credentialsOf = (authorization: string): string =>
  authorization.slice(/^bearer +/i.exec(authorization)?.[0].length ?? authorization.length).trimEnd()

/**
 * Accepts the requests that have `Authorization: Bearer <token>` with one of the tokens, or all requests if there are
 * no tokens. The comparison takes the same time whatever a client has sent.
 */
export const bearer = (tokens: ReadonlyArray<string>): Access => {
  if (tokens.length === 0) return open
  const expected = tokens.map(digest)
  return (authorization = "") => {
    const received = digest(credentialsOf(authorization))
    return expected.filter((token) => timingSafeEqual(received, token)).length > 0
  }
}
