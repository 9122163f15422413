/** The error of a ring whose points do not fit in memory. The engine's own would not say what was too large. */
export class RingTooLarge extends RangeError {}

/** Runs a function that allocates the points of a ring. Its `RangeError` can only be a failed allocation. */
export const allocating = <A>(nodes: number, replicas: number, build: () => A): A => {
  try {
    return build()
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause
    const ring = `a ring of ${nodes} ${nodes === 1 ? "node" : "nodes"} with ${replicas} replicas each`
    throw new RingTooLarge(`${ring} does not fit in memory: lower replicas`, { cause })
  }
}
