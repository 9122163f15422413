/** Audits in tests. Each hit is checked before its caller gets it, and an outdated entry is a defect. */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Clocks from "../../runtime/Clocks.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Alarm from "./Alarm.js"
import * as Auditing from "./Auditing.js"
import * as Round from "./Round.js"
import type { Suspect } from "./Suspect.js"

/** The effect dies with the first finding however it ends, because a server or a fork inside it may swallow a defect. */
export const run = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    const findings: Array<Error> = []
    const audited = Auditing.local.locallyWith(self, (outer) => ({ findings, load: outer?.load }))
    return Effect.flatMap(
      Effect.exit(audited),
      (exit): Effect.Effect<A, E> => (findings.length > 0 ? Effect.die(findings[0]) : exit)
    )
  })

/** Before the later rounds, so many milliseconds of real time pass, which changes a time stamp from outside Effect. */
const pauses = [2, 1100]

/** The later loads see a wall clock that is this many milliseconds behind, unless the entry says when it was made. */
const defaultShift = 1001

/** Adds the outdated entries among the hits to the findings. */
export const check = <A, E, R>(
  subject: Round.Subject<A, E, R>,
  hits: ReadonlyArray<Suspect>,
  findings: Array<Error>,
  visited: Set<string>
): Effect.Effect<void, never, R> =>
  Effect.gen(function* () {
    const { clock, settings } = subject
    const round = (suspects: ReadonlyArray<Suspect>, shift: number, reloadsNewer: boolean) => {
      const load: typeof subject.load = (keys) => Effect.withClock(subject.load(keys), forLoads(clock, shift))
      return Round.run({ ...subject, load }, suspects, { findings, reloadsNewer, visited, onFailure: () => true })
    }
    let suspects = yield* round(hits, 0, false)
    suspects = yield* Effect.withClock(Round.afterOutboxes(subject, suspects), forLoads(clock, 0))
    for (const pause of pauses) {
      if (suspects.length === 0) return
      yield* Clocks.real().sleep(Duration.millis(pause))
      // A test's clock stands still, so only a load at the time of the entry shows which parts are time stamps.
      const madeAt = suspects.reduce(
        (time, { entry }) =>
          Math.min(time, Number.isFinite(entry.loadedAt) ? entry.loadedAt : Round.storedAtOf(entry, settings.longest)),
        Infinity
      )
      const shift = Number.isFinite(madeAt) ? clock.unsafeCurrentTimeMillis() - madeAt : defaultShift
      suspects = yield* round(suspects, shift, true)
    }
    for (const report of yield* Alarm.raise(subject, suspects)) findings.push(new Error(report))
  }).pipe(Fibers.interruptible)

/** The clock of an audit's loads. Its wall time is `shift` milliseconds behind. */
const forLoads = (clock: Clock.Clock, shift: number): Clock.Clock =>
  Clocks.derive(
    clock,
    () => clock.unsafeCurrentTimeMillis() - shift,
    (duration) =>
      // A test does not move its clock for a hit, so a load that sleeps on it would never end.
      "adjust" in clock
        ? Clocks.real().sleep(Duration.millis(shortened(Duration.toMillis(duration))))
        : clock.sleep(duration)
  )

/** Shortens a sleep so that an hour takes about a second. Sleeps keep their order, so a timeout still ends after its work. */
const shortened = (millis: number): number => (millis <= 100 ? millis : 100 * (1 + Math.log(millis / 100)))
