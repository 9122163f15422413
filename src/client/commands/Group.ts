/**
 * The requests of a multi-key command (a batch) that go to one node together. A group tells the batch of each outcome,
 * and can outlive a caller who is interrupted, so that the node's failure is still noticed.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { JsonText, Reply } from "../../core/model/Wire.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { NodeState } from "../cluster/ClusterState.ts"
import type { Protocol } from "../protocol/Protocol.ts"
import type { Exchanges } from "../transport/Transport.ts"
import type { Abandoned, OnOutcome } from "./Abandoned.ts"

/** What a group needs of its batch. `index` is a key's index in the batch. */
export interface GroupOwner {
  readonly encode: (group: Group, index: number) => JsonText | undefined
  readonly onReply: (group: Group, index: number, reply: Reply) => void
  readonly onFault: (group: Group, index: number, fault: Fault) => void
}

/**
 * A group is a class, and its callbacks go through `shortLived`, since V8 may allocate object literals and methods in
 * the old generation, where they would keep a whole batch alive.
 */
export class Group implements Exchanges {
  readonly to: NodeState
  readonly protocol: Protocol
  /** For each request of the group, its key's index in the batch. */
  readonly indices: Array<number> = []
  /** How many failures the batch had seen at this group's last reply, which orders that reply among the failures. */
  failuresAtLastReply = 0
  withdraw: (() => void) | undefined
  readonly body: Exchanges["body"]
  readonly onReply: Exchanges["onReply"]
  readonly onFault: Exchanges["onFault"]
  earlier: Exchanges["earlier"]
  size = 0
  /** The number of requests that have had their outcome, or had no body and so were not sent. */
  #ended = 0
  /** Set if the group is kept after its caller has left. It then sends nothing, and waits for one more outcome. */
  #onOutcome: OnOutcome | undefined

  constructor(batch: GroupOwner, to: NodeState, protocol: Protocol) {
    this.to = to
    this.protocol = protocol
    this.body = shortLived((at) => {
      const body = this.#onOutcome === undefined ? batch.encode(this, this.indices[at] ?? 0) : undefined
      if (body === undefined && ++this.#ended === this.size) this.#onOutcome?.()
      return body
    })
    this.onReply = shortLived((at, reply) => {
      this.#ended++
      if (this.#onOutcome === undefined) batch.onReply(this, this.indices[at] ?? 0, reply)
      else this.#onOutcome(reply)
    })
    this.onFault = shortLived((at, fault) => {
      this.#ended++
      if (this.#onOutcome === undefined) batch.onFault(this, this.indices[at] ?? 0, fault)
      else this.#onOutcome(fault)
    })
  }

  cancel(): void {
    this.#ended = this.size
    this.withdraw?.()
  }

  /** Offers the requests that have no outcome yet to `abandoned`, and ends them unless it keeps them. */
  abandon(abandoned: Abandoned, command: string): void {
    if (this.#ended >= this.size || this.withdraw === undefined) return
    this.#onOutcome = abandoned.keep(this.to.node, command, () => this.cancel())
    if (this.#onOutcome === undefined) this.cancel()
  }
}
