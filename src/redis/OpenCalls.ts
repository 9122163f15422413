/** Ends commands that take too long, by one timer for all of them. */
import type * as Deadlines from "../runtime/Deadlines.js"

/**
 * A command that has not ended. They form a ring: a set whose members come and go would keep them from being collected.
 */
export abstract class Open {
  previous: Open = this
  next: Open = this
  /** In milliseconds of the monotonic clock. */
  abstract readonly deadline: number
  abstract expire(): void
}

/** Where the ring begins and ends. */
class RingStart extends Open {
  readonly deadline = Infinity
  expire(): void {}
}

/** A deadline may pass this many milliseconds late, so that many commands end in one step. */
const precision = 10

export class OpenCalls {
  private readonly start = new RingStart()
  private wakesAt = Infinity
  private cancel = () => {}

  constructor(private readonly deadlines: Deadlines.Deadlines) {}

  add(call: Open): void {
    const last = this.start.previous
    call.previous = last
    call.next = this.start
    last.next = call
    this.start.previous = call
    this.wake(call.deadline)
  }

  delete(call: Open): void {
    call.previous.next = call.next
    call.next.previous = call.previous
    // A call that lives longer must not keep those after it.
    call.previous = call
    call.next = call
  }

  /** The timer goes on when there are no commands: it costs more to start than to let it run once. */
  private wake(deadline: number): void {
    if (deadline >= this.wakesAt) return
    this.cancel()
    this.wakesAt = precision * Math.ceil(deadline / precision)
    // Replies that have arrived while the process was busy are read first.
    this.cancel = this.deadlines.add(this.wakesAt, () => setImmediate(() => this.pass(this.wakesAt)))
  }

  private pass(now: number): void {
    this.wakesAt = Infinity
    let earliest = Infinity
    const late: Array<Open> = []
    for (let call = this.start.next; call !== this.start; call = call.next) {
      if (call.deadline <= now) late.push(call)
      else earliest = Math.min(earliest, call.deadline)
    }
    // What waits for a command may end others, or start some.
    for (const call of late) call.expire()
    this.wake(earliest)
  }
}
