/** Runs troubles one after another, and judges how reads fare during each, and how soon they are as before. */
import { Console, Effect } from "effect"
import type { Episode } from "./groups.ts"
import type { Old } from "./judge.ts"
import type { Report, Timing } from "./user.ts"

/** The clock of the processes' reports, in milliseconds. */
const now = () => Number(process.hrtime.bigint() / 1_000_000n)

/** A read is slow from this many milliseconds on: it has waited for a server. */
const slow = 900

/** The seconds that are watched before and after a trouble, and those in which hit rates must be back. */
const [before, after, limit] = [8, 15, 10]

/** A rate is measured over this many seconds, and is back if it is within this many points of the earlier one. */
const [span, tolerance] = [3, 10]

/** Lost writes are repaired within this many milliseconds after the servers serve again. */
const repairTime = 3000

const percent = (part: number, all: number) => (100 * part) / Math.max(all, 1)

export class Recovery {
  private readonly timings: Array<Timing> = []
  private readonly near: Array<readonly [at: number, hits: number, lookups: number]> = []
  /** The times in which servers may have lacked writes. */
  private readonly lossy: Array<{ readonly from: number; until: number }> = []
  /** What has fallen short. */
  readonly misses: Array<string> = []

  add({ near, timings }: Report): void {
    this.timings.push(...timings)
    if (near !== undefined) this.near.push([now() - 500, ...near])
  }

  /** Whether the read came while a server may have lacked a write. */
  excuses({ read: [, , , at] }: Old): boolean {
    return this.lossy.some(({ from, until }) => from <= at && at <= until)
  }

  run(episodes: ReadonlyArray<Episode>) {
    const { lossy } = this
    const report = (episode: Episode, began: number, ended: number) => this.report(episode, began, ended)
    return Effect.gen(function* () {
      // The processes start, and fill the cache.
      yield* Effect.sleep("10 seconds")
      for (const episode of episodes) {
        yield* Effect.sleep(1000 * before)
        const loss = { from: now(), until: Number.POSITIVE_INFINITY }
        if (episode.losesWrites === true) lossy.push(loss)
        yield* episode.run
        const ended = now()
        loss.until = ended + repairTime
        yield* Effect.sleep(1000 * after)
        yield* Console.log(report(episode, loss.from, ended))
        yield* episode.heal ?? Effect.void
      }
    })
  }

  private between(from: number, until: number) {
    const reads = this.timings.filter(([at]) => from <= at && at < until)
    const near = this.near.filter(([at]) => from <= at && at < until)
    const sum = (numbers: ReadonlyArray<number>) => numbers.reduce((a, b) => a + b, 0)
    const cacheable = reads.filter(([, , hasLoaded]) => hasLoaded !== undefined)
    return {
      reads: reads.length,
      hits: percent(cacheable.filter(([, , hasLoaded]) => !hasLoaded).length, cacheable.length),
      near: percent(sum(near.map(([, hits]) => hits)), sum(near.map(([, , lookups]) => lookups))),
      slow: percent(reads.filter(([, millis]) => millis >= slow).length, reads.length)
    }
  }

  private report({ isOutage, name }: Episode, began: number, ended: number): string {
    const usual = this.between(began - 1000 * before, began)
    const during = this.between(began, ended + 1000)
    const windows = Array.from({ length: limit + 1 }, (_, second) =>
      this.between(ended + 1000 * second, ended + 1000 * (second + span))
    )
    const [back, nearBack] = (["hits", "near"] as const).map((rate) => {
      const second = windows.findIndex((window) => window.reads > 0 && window[rate] >= usual[rate] - tolerance)
      if (second < 0) this.misses.push(`${name}: the rate of ${rate} was not back within ${limit} s`)
      return second < 0 ? "not back" : `back after ${second} s`
    })
    if (isOutage === true && during.slow >= 5) this.misses.push(`${name}: 5 % of the reads or more were slow`)
    const last = this.between(ended + 1000 * (after - 1 - 2 * span), ended + 1000 * (after - 1))
    const rates = (rate: "hits" | "near") => [usual, during, last].map((one) => Math.round(one[rate])).join(" / ")
    return [
      `${name}: ${((ended - began) / 1000).toFixed(0)} s`,
      `${during.slow.toFixed(1)} % of ${during.reads} reads slow`,
      `hits ${rates("hits")} %, ${back}`,
      `near hits ${rates("near")} %, ${nearBack}`
    ].join("; ")
  }
}
