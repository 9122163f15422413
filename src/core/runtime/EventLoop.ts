/** Defers work within the event loop, in ways that no test's fake timers hold up. */

/** Runs a function in a microtask. Fake timers can replace `queueMicrotask`, but not a promise. */
export const inMicrotask = (run: () => void): void => void Promise.resolve().then(run)

/** The runtime's own `setImmediate` has this member. A polyfill and the mock of `node:test` lack it. */
const promisified = Symbol.for("nodejs.util.promisify.custom")

/** The runtime's `setImmediate`, unless it lacks one or a test has faked it. */
const realImmediate = (): ((run: () => void) => unknown) | undefined => {
  const immediate: typeof setImmediate | undefined = Reflect.get(globalThis, "setImmediate")
  return typeof immediate === "function" && promisified in immediate && !isFake(immediate) ? immediate : undefined
}

/** The fakes of Vitest, Jest and Sinon have the member `clock`. */
const isFake = (timer: object): boolean => "clock" in timer

/**
 * Runs a function when the event loop has read the input of this turn. Without a real `setImmediate`, as in a browser,
 * it takes a microtask.
 */
export const afterInput = (run: () => void): void => void (realImmediate() ?? inMicrotask)(run)

/** Runs a function when no microtask is left, and before any input. Without ticks, as in a browser, it takes a turn. */
export const afterMicrotasks = (run: () => void): void =>
  inMicrotask(() => (Object(Reflect.get(globalThis, "process")).nextTick ?? inLaterTurn)(run))

/** `setTimeout` as it was when this module was loaded, which is usually before a test fakes it. */
const earlyTimeout = setTimeout

/**
 * Runs a function when timers and sockets have had a turn. Without a real `setImmediate` it takes a timer, and if all
 * timers are fakes, a microtask.
 */
export const inLaterTurn = (run: () => void): void => {
  const later = realImmediate() ?? (isFake(earlyTimeout) ? inMicrotask : earlyTimeout)
  later(run)
}
