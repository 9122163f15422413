/** Measures one round, inside the measured process. */
import type { Sample } from "./load.ts"

/** Only one operation in `stride` is timed: often enough for a p99, and rarely enough to cost nothing. */
const stride = 13

/** A contender that is ready to be measured. */
export interface Contestant {
  /** How many operations one run counts for: the keys of a batch. Default 1. */
  readonly weight?: number
  /** Runs one operation and returns its result. */
  readonly once: () => Promise<unknown>
  /** Keeps the load's operations in flight until the meter is done. */
  readonly run: (meter: Meter) => Promise<unknown>
}

export class Meter {
  private readonly weight
  done = false
  private ops = 0
  private next = 1
  private readonly latencies: Array<number> = []
  private readonly deadline: number
  private readonly cpu = process.cpuUsage()
  private readonly startedAt = performance.now()
  private sample: Sample | undefined

  constructor(millis: number, weight = 1) {
    this.weight = weight
    this.deadline = this.startedAt + millis
  }

  /** Call when an operation begins. Returns the time, or 0 if this operation is not timed. */
  begin(): number {
    this.next -= 1
    if (this.next > 0) return 0
    this.next = this.weight === 1 ? stride : 1
    return performance.now()
  }

  /** Call when an operation ends that began at `startedAt`. */
  end(startedAt: number): void {
    this.ops += this.weight
    if (this.done || startedAt === 0) return
    const now = performance.now()
    this.latencies.push(now - startedAt)
    if (now < this.deadline) return
    this.done = true
    const { system, user } = process.cpuUsage(this.cpu)
    this.latencies.sort((a, b) => a - b)
    const percentile = (share: number) =>
      1000 * (this.latencies[Math.floor(this.latencies.length * share)] ?? Number.NaN)
    this.sample = {
      opsPerSecond: (1000 * this.ops) / (now - this.startedAt),
      cpuMicros: (user + system) / this.ops,
      p50: percentile(0.5),
      p99: percentile(0.99)
    }
  }

  get result(): Sample {
    if (this.sample === undefined) throw new Error("the round has not ended")
    return this.sample
  }
}

const run = async (contestant: Contestant, millis: number): Promise<Sample> => {
  const meter = new Meter(millis, contestant.weight)
  await contestant.run(meter)
  return meter.result
}

/**
 * Measures one round. A third of a round runs before it unmeasured, because a process that has waited has a small heap
 * and cold caches.
 */
export const measure = async (contestant: Contestant, millis: number): Promise<Sample> => {
  await run(contestant, millis / 3)
  return run(contestant, millis)
}

/** Runs rounds without measuring until they have used `cpuMillis` of CPU time, which takes longer on a busy machine. */
export const warmUp = async (contestant: Contestant, cpuMillis: number): Promise<void> => {
  const startedAt = performance.now()
  const before = process.cpuUsage()
  for (;;) {
    await run(contestant, 100)
    const { system, user } = process.cpuUsage(before)
    if (user + system > 1000 * cpuMillis || performance.now() - startedAt > 20 * cpuMillis) return
  }
}
