/**
 * Middleware that adds a store's `readTimeout` to each command that the store's reads send, so that a silent server
 * holds up a read for only so many milliseconds. That includes writes, since a read that misses stores what it loads.
 */
import type { Backend, Options } from "./Backend.ts"
import { aroundWrites, withMiddleware } from "./Middleware.ts"

const timedBackends = new WeakMap<Backend, Map<number, Backend>>()

/** The back end with this read timeout. It is cached, because only callers of the same back end share loads. */
export const within = (backend: Backend, readTimeout: number): Backend => {
  if (readTimeout === Infinity) return backend
  const known = timedBackends.get(backend)?.get(readTimeout)
  if (known !== undefined) return known
  const timed = make(backend, readTimeout)
  timedBackends.set(backend, (timedBackends.get(backend) ?? new Map()).set(readTimeout, timed))
  return timed
}

const make = (backend: Backend, readTimeout: number): Backend => {
  const timed = <O extends Options>(options: O | undefined) => Object.assign({ readTimeout }, options)
  const { wrapper } = backend
  return withMiddleware(backend, {
    base: backend.base ?? backend,
    // If a user has wrapped the client, as in `{ ...client, get }`, `spreads` is the back end of the inner `client`, or
    // `beneath` is if a near cache lies above the wrapper. Commands that are sent there directly need the timeout too.
    wrapper: wrapper && {
      spreads: wrapper.spreads && within(wrapper.spreads, readTimeout),
      beneath: wrapper.beneath && within(wrapper.beneath, readTimeout)
    },
    get: (key, options) => backend.get(key, timed(options)),
    getMany: (keys, options) => backend.getMany(keys, timed(options)),
    ...aroundWrites(backend, (_, options, write) => write(timed(options))),
    fences: (keys, isExact) => backend.fences(keys, isExact, { readTimeout }),
    holds: (fenced) => backend.holds(fenced, { readTimeout }),
    // Releasing unused fences waits for no server, and counting a rate limit is no part of a read.
    release: backend.release,
    count: backend.count
  })
}
