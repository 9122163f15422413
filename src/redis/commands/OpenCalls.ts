/** Ends commands that take too long, by one timer for all of them. */
import type * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"

/**
 * A command that has not ended. Such commands form a circular list, because a `Set` with so much turnover delays
 * garbage collection.
 */
export abstract class OpenCall {
  previous: OpenCall = this
  next: OpenCall = this
  /** In milliseconds of the monotonic clock. */
  abstract readonly deadline: number
  abstract expire(): void
}

class ListHead extends OpenCall {
  readonly deadline = Infinity
  expire(): void {}
}

/** Deadlines are rounded up to a multiple of this many milliseconds, so that one timer ends many commands. */
const precision = 10

export class OpenCalls {
  private readonly deadlines: DeadlineTimers.Deadlines
  private readonly head = new ListHead()
  private wakesAt = Infinity
  private cancel = () => {}

  constructor(deadlines: DeadlineTimers.Deadlines) {
    this.deadlines = deadlines
  }

  add(call: OpenCall): void {
    const last = this.head.previous
    call.previous = last
    call.next = this.head
    last.next = call
    this.head.previous = call
    this.wake(call.deadline)
  }

  delete(call: OpenCall): void {
    call.previous.next = call.next
    call.next.previous = call.previous
    // A removed call may still be referenced, and must not keep its neighbours in memory.
    call.previous = call
    call.next = call
  }

  /**
   * Sets the timer for a deadline, unless it fires by then already. The timer is not cancelled when the last command
   * ends, because restarting it costs more than letting it fire for nothing.
   */
  private wake(deadline: number): void {
    const at = precision * Math.ceil(deadline / precision)
    if (at >= this.wakesAt) return
    this.cancel()
    this.wakesAt = at
    // Replies that have arrived while the process was busy are read first. By then `wakesAt` may be another timer's.
    this.cancel = this.deadlines.add(at, () => setImmediate(() => this.expireOverdue(at)))
  }

  private expireOverdue(now: number): void {
    this.wakesAt = Infinity
    let earliest = Infinity
    const late: Array<OpenCall> = []
    for (let call = this.head.next; call !== this.head; call = call.next) {
      if (call.deadline <= now) late.push(call)
      else earliest = Math.min(earliest, call.deadline)
    }
    // The callback of a command may end or start others, so the list is not changed while it is walked.
    for (const call of late) call.expire()
    this.wake(earliest)
  }
}
