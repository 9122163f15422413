/**
 * Checks whether a node's host name leads to more than one node.
 */
import * as Effect from "effect/Effect"
import { survey } from "../cluster/SharedHostName.js"
import type { Connections } from "../transport/Transport.js"

export { advice } from "../cluster/SharedHostName.js"

/** Says what is wrong with a node's name, if anything. Only running programs can tell that a name has moved. */
export const checkName = Effect.fnUntraced(function* (connections: Connections, node: string) {
  const { names } = connections
  const addresses = names && (yield* names.addressesOf(node))
  if (names === undefined || addresses === undefined) return undefined
  const { isReported, mistake } = yield* survey(connections, names, node, addresses, false)
  return mistake ?? (isReported ? "leads running programs to another node too" : undefined)
})
