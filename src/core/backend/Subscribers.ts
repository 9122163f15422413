/**
 * Delivers a channel's invalidation messages, in order, to the near caches that listen to it. A consistent near cache
 * asks the servers for a confirmation before it answers: proof that they have reported all earlier writes. It gets the
 * messages by a faster way than a stream.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as EventLoop from "../runtime/EventLoop.ts"
import type { Invalidation, Invalidations, Receive, Timed } from "./Channel.ts"

export class Subscribers {
  private readonly firstMessage: () => Timed
  private readonly onStream: (() => void) | undefined
  readonly #receivers = new Set<Receive>()
  #streams = 0

  /** Each subscription begins with `firstMessage`. `onStream` is called when a stream has subscribed. */
  constructor(firstMessage: () => Timed, onStream?: () => void) {
    this.firstMessage = firstMessage
    this.onStream = onStream
  }

  get isEmpty(): boolean {
    return this.#receivers.size === 0
  }

  /** Whether only consistent near caches listen, which need no message before their next confirmation. */
  get allConfirm(): boolean {
    return this.#streams === 0
  }

  tell(message: Timed): void {
    for (const receive of this.#receivers) receive(message)
  }

  /** Each run of this stream gets the messages from its start on. */
  stream(): Stream.Stream<Invalidation> {
    const subscribe = (queue: Queue.Queue<Invalidation>) => {
      const offer: Receive = (message) => void Queue.offerUnsafe(queue, message)
      const begin = Effect.sync(() => {
        this.#streams++
        this.#add(offer)
        this.onStream?.()
        return Stream.fromQueue(queue)
      })
      const end = Effect.sync(() => {
        this.#streams--
        this.#receivers.delete(offer)
      })
      return Effect.acquireRelease(begin, () => end)
    }
    return Stream.unwrap(Effect.flatMap(Queue.unbounded<Invalidation>(), subscribe))
  }

  /**
   * Passes the same messages to a consistent near cache, without the queue and the fiber that each confirmation would
   * have to cross. They come in a microtask, since a read that one resumes must not run inside the channel's code.
   */
  listen(receive: Receive): Effect.Effect<never> {
    return Effect.callback<never>((resume) => {
      const pending: Array<Timed> = []
      const deliver = () => {
        try {
          for (const message of pending.splice(0)) if (this.#receivers.has(offer)) receive(message)
        } catch (defect) {
          this.#receivers.delete(offer)
          resume(Effect.die(defect))
        }
      }
      const offer: Receive = (message) => {
        if (pending.push(message) === 1) EventLoop.inMicrotask(deliver)
      }
      this.#add(offer)
      return Effect.sync(() => void this.#receivers.delete(offer))
    })
  }

  #add(receive: Receive): void {
    this.#receivers.add(receive)
    receive(this.firstMessage())
  }
}

/** Passes the messages of any channel to a near cache, until the channel ends. */
export const consume = (
  { direct, stream }: Invalidations,
  isConsistent: boolean,
  receive: Receive
): Effect.Effect<void> =>
  isConsistent && direct?.replaces === stream
    ? direct.listen(receive)
    : Stream.runForEach(stream, (message) => Effect.sync(() => receive(message)))
