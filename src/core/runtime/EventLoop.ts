/** Defers work within the event loop, in ways that no test's fake timers hold up. */

/** Runs a function in a microtask. Fake timers can replace `queueMicrotask`, but not a promise. */
export const inMicrotask = (run: () => void): void => void Promise.resolve().then(run)

/** The runtime's own `setImmediate` has this member. A polyfill and the mock of `node:test` lack it. */
const promisified = /* @__PURE__ */ Symbol.for("nodejs.util.promisify.custom")

/**
 * Runs a function when the event loop has read the input of this turn. Without a real `setImmediate`, as in a browser,
 * it takes a microtask. The fakes of Vitest, Jest and Sinon have the member `clock`.
 */
export const afterInput = (run: () => void): void => {
  const immediate: unknown = Reflect.get(globalThis, "setImmediate")
  if (typeof immediate === "function" && promisified in immediate && !("clock" in immediate)) immediate(run)
  else inMicrotask(run)
}
