/**
 * A frame represents one run of the user's loading effect, perhaps nested in another such run. User code runs between a
 * load and the reads inside it, so a read finds its enclosing load through the frame that its fiber inherits. Frames
 * also show when waiting for a shared load would deadlock.
 */
import type * as Context from "effect/Context"
import { version } from "../../core/backend/Backend.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"

export interface Frame {
  /** The loads whose effect runs in this frame. `tags/EnclosingLoads.ts` has their type. */
  readonly loads: ReadonlyArray<unknown>
  readonly outer: Frame | undefined
  /** The frames that this one only combines, as when a fiber is given a context from another frame. */
  readonly joins?: ReadonlyArray<Frame>
  /** For each waiting caller inside this frame, the flights that it waits for, and so the frame does too. */
  waiters: Set<ReadonlyArray<Framed>> | undefined
}

/**
 * A flight (a shared lookup or load), seen as the list of frames that do its work: the frame of the caller that started
 * it, and perhaps the frame of a batch.
 */
export interface Framed {
  readonly frames: Array<Frame>
}

/** The frame of work that is done for all of these frames. */
export const join = (joins: ReadonlyArray<Frame>): Frame => ({
  loads: [...new Set(joins.flatMap(({ loads }) => loads))],
  outer: undefined,
  joins,
  waiters: undefined
})

export const innermost = Fibers.inherited<Frame | undefined>(`effect-ghostdb/${version}/frame`, undefined, join)

/** A context with a new frame that belongs to `loads`. It adds that frame to each of the `flights`. */
export const entered = <R>(
  context: Context.Context<R>,
  loads: Frame["loads"],
  flights: ReadonlyArray<Framed>
): Context.Context<R> =>
  innermost.changedIn(context, (outer) => {
    const own: Frame = { loads, outer, waiters: undefined }
    for (const { frames } of flights) frames.push(own)
    return own
  })

export function* outwards(first: Frame | undefined): Iterable<Frame> {
  for (let frame = first; frame !== undefined; frame = frame.outer) {
    yield frame
    for (const joined of frame.joins ?? []) yield* outwards(joined)
  }
}

/**
 * Whether a flight waits for the fiber whose frame is `own`, directly or through other flights. Joining that flight
 * would deadlock, so the fiber loads separately.
 */
export const waitsFor = (flight: Framed, own: Frame | undefined): boolean => {
  if (own === undefined) return false
  const frames = new Set(flight.frames)
  // The loop also visits what it adds.
  for (const { waiters } of frames) {
    for (const awaited of waiters ?? []) {
      for (const other of awaited) for (const frame of other.frames) frames.add(frame)
    }
  }
  return [...outwards(own)].some((frame) => frames.has(frame))
}
