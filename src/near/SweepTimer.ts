/**
 * Frees the expired entries of a near cache while its process is idle. It uses the runtime's own timer, because a sleep
 * of Effect's clock would keep the process alive. That clock still decides which entries have expired.
 */
import * as AsyncContext from "../core/runtime/AsyncContext.ts"
import { resolution } from "./ExpiryIndex.ts"
import type { NearEntries } from "./NearEntries.ts"

type Timer = ReturnType<typeof setTimeout>

interface Timers {
  readonly set: (run: () => void, delay: number) => Timer
  readonly clear: (timer: Timer | undefined) => void
}

/**
 * The runtime's timers, taken before a test can replace them. Fake timers need not move the clock, so a test that runs
 * them all would sweep for ever.
 */
const runtimeTimers: Timers = { set: setTimeout, clear: clearTimeout }

/** Whether a test had replaced the timers even earlier. Vitest, Jest and Sinon give theirs this member. */
const areFake = ({ set }: Timers): boolean => "clock" in set

/** Lets the process end before a timer does, and says whether the runtime allows that. */
const unref = (timer: Timer): boolean => {
  const deno: { readonly unrefTimer?: (timer: Timer) => void } | undefined = Reflect.get(globalThis, "Deno")
  if (typeof timer.unref === "function") timer.unref()
  else if (deno?.unrefTimer !== undefined) deno.unrefTimer(timer)
  else return false
  return true
}

/** A timer that sweeps entries for as long as there are any. */
export class SweepTimer {
  private readonly entries: Pick<NearEntries, "size" | "sweep">
  private readonly timers
  #timer: Timer | undefined
  #isClosed = false

  constructor(entries: Pick<NearEntries, "size" | "sweep">, timers = runtimeTimers) {
    this.entries = entries
    this.timers = timers
  }

  start(): void {
    if (this.#timer !== undefined || this.#isClosed || this.entries.size === 0 || areFake(this.timers)) return
    this.#timer = AsyncContext.outside(() => this.timers.set.call(globalThis, () => this.#tick(), resolution))
    if (!unref(this.#timer)) this.close()
  }

  close(): void {
    this.#isClosed = true
    this.timers.clear.call(globalThis, this.#timer)
  }

  #tick(): void {
    this.#timer = undefined
    this.entries.sweep()
    this.start()
  }
}
