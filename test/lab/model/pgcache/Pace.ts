/** Measures pauses in reads, so that a run has the same mix of reads and writes on any machine. */
import { Effect } from "effect"

export class Pace {
  isRunning = true
  #reads = 0
  #isPaused = false
  #waiting: Array<{ readonly until: number; readonly resume: () => void }> = []

  onRead(): void {
    if (!this.#isPaused) this.#release(++this.#reads)
  }

  /** Counts no read while an effect runs. */
  whilePaused(effect: Effect.Effect<void>): Effect.Effect<void> {
    const pause = (isPaused: boolean) =>
      Effect.sync(() => {
        this.#isPaused = isPaused
      })
    return Effect.ensuring(Effect.andThen(pause(true), effect), pause(false))
  }

  /** Waits for so many further reads, or for the end of the run. */
  after(reads: number): Effect.Effect<void> {
    return Effect.callback((resume) => {
      if (!this.isRunning) resume(Effect.void)
      else this.#waiting.push({ until: this.#reads + reads, resume: () => setImmediate(resume, Effect.void) })
    })
  }

  /** Repeats a step until the run ends. */
  repeat<E, R>(step: Effect.Effect<unknown, E, R>): Effect.Effect<unknown, E, R> {
    return Effect.repeat(step, { while: () => this.isRunning })
  }

  end(): void {
    this.isRunning = false
    this.#release(Infinity)
  }

  #release(reads: number): void {
    for (const { resume, until } of this.#waiting) if (until <= reads) resume()
    this.#waiting = this.#waiting.filter(({ until }) => until > reads)
  }
}
