/** Middleware that adds a store's `readTimeout` to each command that the store's reads send. */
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
