/**
 * The members that this package's nodes add to replies, in all dialects of GhostDB's protocol. Each has a schema of its
 * own, so a member of another type counts as absent, and a reply is checked only for the members that its request has
 * asked for.
 *
 * A fence is a token that comes with a miss. The node refuses the loaded value if its key was written since.
 */
import * as Schema from "effect/Schema"
import { isIdOrEmpty } from "../../core/model/RingId.ts"

/** A miss or the answer to a ping has a fence. */
export const hasFence = Schema.is(Schema.Struct({ Fence: Schema.String }))

/** The node has refused a value, because its fence did not hold. */
export const refusesFence = Schema.is(Schema.Struct({ Fence: Schema.Literal("") }))

/** A hit says how many milliseconds its entry has left. */
export const hasTimeLeft = Schema.is(Schema.Struct({ Left: Schema.Number }))

/**
 * Before it carries the command out, the node asks for a step of the handoff, by which a node that was away learns
 * which of its keys were written elsewhere.
 */
export const isRedirect = Schema.is(Schema.Struct({ Returned: Schema.String }))

/** The node's `put` replaces the old entry of its key. */
export const replacesEntries = Schema.is(Schema.Struct({ Replaces: Schema.Literal(true) }))

export const hasRing = Schema.is(Schema.Struct({ Ring: Schema.declare(isIdOrEmpty) }))

/** A client has found another node behind this node's host name. */
export const hasSharedName = Schema.is(Schema.Struct({ Namesake: Schema.Literal(true) }))
