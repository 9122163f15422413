/** What befalls the readers. All get the same at the same time, so that their reads can be compared. */
import type { ChildProcess } from "node:child_process"
import { Effect } from "effect"
import type { Random } from "../../simulation/Random.ts"
import type { Order } from "./reader.ts"

/** By name, one round of each disturbance. A round that is interrupted leaves the readers undisturbed. */
export const disturbancesOf = (readers: ReadonlyArray<ChildProcess>, random: Random) => {
  const all = (act: (reader: ChildProcess) => unknown) => Effect.sync(() => readers.forEach(act))
  const order = (order: Order) => all((reader) => reader.send(order))
  const signal = (name: NodeJS.Signals) => all((reader) => reader.kill(name))
  const wait = (least: number, most: number) => Effect.suspend(() => Effect.sleep(random.between(least, most)))
  const held = (meanwhile: Effect.Effect<void>) =>
    Effect.ensuring(Effect.andThen(order("hold"), meanwhile), order("release"))
  // A near cache empties itself after a pause of about a second, so most pauses are shorter.
  const pause = () => random.between(50, random.pick([400, 400, 400, 1500]))
  return {
    calm: wait(1000, 1000),
    "slow channel": Effect.andThen(held(wait(20, 100)), wait(5, 10)),
    "held channel": Effect.andThen(held(wait(300, 1500)), wait(400, 800)),
    "cut channel": Effect.andThen(held(Effect.andThen(wait(0, 150), order("cut"))), wait(500, 1500)),
    SIGSTOP: Effect.andThen(
      Effect.ensuring(
        Effect.andThen(
          signal("SIGSTOP"),
          Effect.suspend(() => Effect.sleep(pause()))
        ),
        signal("SIGCONT")
      ),
      wait(300, 600)
    ),
    "blocked loop": Effect.suspend(() => {
      const millis = pause()
      return Effect.andThen(order(millis), wait(millis + 300, millis + 600))
    })
  }
}
