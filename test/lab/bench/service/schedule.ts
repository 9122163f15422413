/** Decides when each request of a block is sent: when a caller is free, or when it arrives in an open loop. */
import type { Request } from "./requests.ts"

/** Whether a request has to wait for the response to an earlier one. */
export type Order = (request: Request, earlier: Request) => boolean

/** A write has its club to itself, so every response is the same however the callers interleave. */
export const repeatable: Order = (request, earlier) =>
  request.club === earlier.club && (request.change !== undefined || earlier.change !== undefined)

/** Reads wait for nothing. Writes to one row keep their order, so that it is known which of two values is older. */
export const racing: Order = ({ change }, earlier) => change !== undefined && change.row === earlier.change?.row

/**
 * Sends all requests, by their positions. The callers take from one queue, so none is left with more work than the
 * others. `onIdle` is called whenever a caller finds nothing that it may send, which first happens shortly before the end.
 */
export const run = async (
  requests: ReadonlyArray<Request>,
  callers: number,
  waitsFor: Order,
  send: (at: number) => Promise<void>,
  onIdle: () => void
): Promise<void> => {
  const open = requests.map((request, at) => ({ at, request, isSent: false }))
  const isReady = (one: (typeof open)[number]) =>
    !one.isSent && open.find((other) => other === one || waitsFor(one.request, other.request)) === one
  let idle = callers
  await new Promise<void>((resolve, reject) => {
    const dispatch = () => {
      while (idle > 0) {
        const next = open.find(isReady)
        if (next === undefined) break
        next.isSent = true
        idle--
        send(next.at).then(() => {
          open.splice(open.indexOf(next), 1)
          idle++
          dispatch()
        }, reject)
      }
      if (idle > 0) onIdle()
      if (open.length === 0) resolve()
    }
    dispatch()
  })
}

/**
 * The milliseconds at which so many independent requests arrive, at `rate` a second. `below` draws a whole number below
 * its argument.
 */
export const arrivals = (count: number, rate: number, below: (limit: number) => number): Array<number> =>
  Array.from({ length: count }, () => (below(1e6) / 1e6) * ((1000 * count) / rate)).sort((a, b) => a - b)

/** Sends each request when it has arrived, however many are unanswered. One that has to wait delays no other arrival. */
export const runOpen = async (
  requests: ReadonlyArray<Request>,
  untilArrival: (at: number) => Promise<void> | undefined,
  waitsFor: Order,
  send: (at: number) => Promise<void>
): Promise<void> => {
  const open = new Map<Request, Promise<unknown>>()
  for (const [at, request] of requests.entries()) {
    await untilArrival(at)
    const ahead = [...open].flatMap(([earlier, answered]) => (waitsFor(request, earlier) ? [answered] : []))
    const answered = Promise.all(ahead)
      .then(() => send(at))
      .then(() => open.delete(request))
    open.set(request, answered)
  }
  await Promise.all(open.values())
}
