/**
 * Middleware for a store with the option `readTimeout`: it adds that timeout to each command that the store's reads
 * send.
 */
import type { Backend, Options } from "./Backend.ts"
import { aroundWrites, withMiddleware } from "./Middleware.ts"

const made = new WeakMap<Backend, Map<number, Backend>>()

/**
 * The back end with this read timeout. The result is kept, because only callers of the same back end share lookups and
 * loads.
 */
export const within = (backend: Backend, readTimeout: number): Backend => {
  if (readTimeout === Infinity) return backend
  const known = made.get(backend)?.get(readTimeout)
  if (known !== undefined) return known
  const timed = make(backend, readTimeout)
  made.set(backend, (made.get(backend) ?? new Map()).set(readTimeout, timed))
  return timed
}

const make = (backend: Backend, readTimeout: number): Backend => {
  const timed = <O extends Options>(options: O | undefined) => Object.assign({ readTimeout }, options)
  const { wrapper } = backend
  return withMiddleware(backend, {
    base: backend.base ?? backend,
    wrapper: wrapper && {
      spreads: wrapper.spreads && within(wrapper.spreads, readTimeout),
      beneath: wrapper.beneath && within(wrapper.beneath, readTimeout)
    },
    get: (key, options) => backend.get(key, timed(options)),
    getMany: (keys, options) => backend.getMany(keys, timed(options)),
    ...aroundWrites(backend, (_, options, write) => write(timed(options))),
    fences: (keys, isExact) => backend.fences(keys, isExact, { readTimeout }),
    holds: (fenced) => backend.holds(fenced, { readTimeout }),
    release: backend.release,
    count: backend.count
  })
}
