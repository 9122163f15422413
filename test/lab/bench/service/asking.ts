/** The benchmark's side of its questions to the scripts that use `answerWith`. */
import { Deferred, Effect } from "effect"
import { scriptIn } from "../builds.ts"
import { type ProcessError, script } from "../processes.ts"
import type { Numbered } from "./answering.ts"

/** Starts a script of a staged build, and gives a function that asks it. */
export const started = <Message extends object>(
  from: string,
  name: string,
  args: ReadonlyArray<string> = [],
  nodeArgs?: ReadonlyArray<string>
) =>
  Effect.gen(function* () {
    const { ask, receive } = yield* script(scriptIn(from, name), args, nodeArgs)
    yield* receive
    const open = new Map<number, Deferred.Deferred<unknown>>()
    let asked = 0
    return <Answer>(content: Message): Effect.Effect<Answer, ProcessError> =>
      Effect.gen(function* () {
        const number = asked++
        const own = yield* Deferred.make<unknown>()
        open.set(number, own)
        // The next answer may be that of another open question, whose asker then receives this one.
        const next = (yield* ask({ number, content })) as Numbered<unknown>
        yield* Deferred.succeed(open.get(next.number)!, next.content)
        open.delete(next.number)
        return (yield* Deferred.await(own)) as Answer
      })
  })
