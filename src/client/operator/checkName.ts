/** Checks whether a node's host name leads to more than one node. */
import * as Effect from "effect/Effect"
import { survey } from "../cluster/SharedHostName.ts"
import type { Connections } from "../transport/Transport.ts"

export { advice } from "../cluster/SharedHostName.ts"

/**
 * Describes the problem, if there is one. Only a running client can notice that a name has moved away from its node, so
 * this also returns what such clients have reported to the nodes.
 */
export const checkName = Effect.fnUntraced(function* (connections: Connections, node: string) {
  const { names } = connections
  const addresses = names && (yield* names.addressesOf(node))
  if (names === undefined || addresses === undefined) return undefined
  const { isReported, mistake } = yield* survey(connections, names, node, addresses, false)
  return mistake ?? (isReported ? "leads running programs to another node too" : undefined)
})
