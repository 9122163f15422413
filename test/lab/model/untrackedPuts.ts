/**
 * Puts values in untracked transactions, and reads them, in stores of their own. A value says which put has made it, so
 * no trouble excuses a read that gets one before its commit, and these calls need no history.
 */
import { Effect, Exit, Option, Schema } from "effect"
import { untrackedTransaction } from "../../support/untracked.ts"
import type { History } from "./History.ts"
import type { UntrackedPut } from "./Program.ts"
import type { Act, Scene } from "./Scene.ts"

/** Whether each put of a program has committed. Its value is its index, and a load gives -1. */
const commitsOf = new WeakMap<History, Array<boolean>>()

const row = -1

/** R7: a read with a load gets a value only after its commit, and leaves it for `get`. */
export const untrackedPut = ({ by, code, history, say }: Scene, { ends, isAlone, takes }: UntrackedPut): Act => {
  const options = { ttl: "1 hour", namespace: "optional", audit: false } as const
  const inner = code.GhostDB.store("untracked", Schema.Int, options)
  const outer = code.GhostDB.store("untracked-outer", Schema.Int, options)
  const commits = commitsOf.getOrInsertComputed(history, () => [])
  const breach = (rule: string, value: number) =>
    void history.breaches.push({ rule, detail: `client ${by.client}, the value ${value}` })
  const checked = (value: number) => {
    if (value !== row && commits[value] !== true) breach("R7, a value that is not committed", value)
    return value
  }
  const load = Effect.delay(Effect.succeed(row), takes)
  const read = Effect.map(inner.getOrElse("k", load), checked)
  if (ends === undefined) {
    say("reads what untracked transactions put")
    return Effect.asVoid(Effect.all([read, Effect.map(outer.getOrElse("k", inner.getOrElse("k", load)), checked)]))
  }
  const value = commits.push(false) - 1
  say(`puts ${value} in an untracked transaction: ${ends}`)
  const transaction = untrackedTransaction(
    Effect.suspend(() => {
      commits[value] = ends === "commit"
      return ends === "failed commit" ? Effect.die("a deferred constraint") : Effect.void
    })
  )
  const put = Effect.andThen(Effect.ignore(inner.put("k", value)), Effect.sleep(takes))
  const undone = Effect.andThen(put, Effect.fail("rolled back"))
  const body = { commit: put, "failed commit": put, rollback: undone, savepoint: Effect.ignore(transaction(undone)) }
  return Effect.gen(function* () {
    yield* Effect.exit(transaction(body[ends]))
    const [got, found] = [yield* read, yield* Effect.exit(inner.get("k"))]
    if (isAlone !== true || history.program.troubles.length > 0 || history.program.server.kind === "off") return
    if (ends === "commit" && got !== value) breach("R7, a committed value that is not served", value)
    if (!Exit.isSuccess(found) || !Option.contains(found.value, value)) breach("R7, a lost put", value)
  })
}
