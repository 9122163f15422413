/**
 * The warnings that a command prints if its hash ring differs from that of running programs, so that it maps keys to
 * different nodes. They go to standard error, because scripts parse standard output.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as NodeList from "../../core/model/NodeList.ts"
import * as RingId from "../../core/model/RingId.ts"
import { printNote } from "../terminal/output.ts"

export const noteOverride = (nodes: NodeList.NodeList, replicas: Option.Option<number>): Effect.Effect<void> =>
  Option.isSome(replicas) && NodeList.isOverridden(nodes, replicas.value)
    ? printNote(
        `ghostdb: --replicas or $GHOSTDB_REPLICAS is ${replicas.value}, and overrides the ${nodes.replicas} of the nodes file`
      )
    : Effect.void

/**
 * A command that names no key ignores all differences between rings. `announces` is false for every command, so that
 * nodes never record a command's ring, and a wrong option causes no warnings in running programs.
 */
export const ignoringRole: RingId.RingCheckRole = { announces: false, onDifference: () => Effect.void }

/** A command that maps keys to nodes warns once of each difference from the ring of running programs. */
export interface WarningRole extends RingId.RingCheckRole {
  readonly hasWarned: () => boolean
}

export const otherRingText = (node: string, difference: string): string =>
  `the programs that use ${node} have another ring, and keep keys on other nodes: ${difference}. Check --nodes and --replicas`

export const warningRole = (): WarningRole => {
  const warned = new Set<string>()
  return {
    announces: false,
    hasWarned: () => warned.size > 0,
    onDifference: (node, own, others) => {
      const difference = RingId.difference(own, others)
      if (warned.has(difference)) return Effect.void
      warned.add(difference)
      return printNote(`ghostdb: ${otherRingText(node, difference)}`)
    }
  }
}
