/** Holds back what servers send on the channels of near caches, while the connections for commands work as before. */
import type { Process } from "../simulation/Process.ts"
import type { Loop } from "./Loop.ts"

/** A trouble of a process's channel. Of several nodes, `node` says which. */
interface Stall {
  readonly process: Process
  readonly node: number | undefined
  readonly from: number
  readonly until: number
  /** Without this, nothing arrives before the end. */
  readonly delay: number | undefined
}

export class Channels {
  private readonly loop: Loop
  readonly stalls: Array<Stall> = []

  constructor(loop: Loop) {
    this.loop = loop
  }

  /** Gives the function that passes on the messages of one connection, in their order. */
  lane(process: Process, isNode: (node: number) => boolean = () => true): (send: () => void) => void {
    const held: Array<() => void> = []
    let last = 0
    return (send) => {
      const { now } = this.loop.time
      for (const { delay, from, node, until, ...stall } of this.stalls) {
        if (stall.process === process && from <= now && now < until && (node === undefined || isNode(node)))
          last = Math.max(last, delay === undefined ? until : now + delay)
      }
      if (last <= now && held.length === 0) return send()
      held.push(send)
      this.loop.at(Math.max(last, now), () => held.shift()?.())
    }
  }
}
