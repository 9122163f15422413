/** Asks the nodes how much of their memory they use, for `ghostdb top` and `ghostdb ui`. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Monitor from "../../client/operator/Monitor.ts"
import type * as Probe from "../../client/operator/Probe.ts"
import type { Memories } from "./MonitorSnapshot.ts"

/** Asks each node that is not dead. One that fails or does not tell, such as a Go server, is left out. */
export const readMemories = Effect.fnUntraced(function* (
  monitor: Monitor.Monitor,
  probe: Probe.Probe
): Effect.fn.Return<Memories> {
  const live = [...(yield* monitor.state).nodes.values()].filter(({ status }) => status !== "dead")
  const reported = yield* Effect.forEach(
    live,
    ({ node }) =>
      Effect.match(probe.memory(node), {
        onFailure: (): Memories => [],
        onSuccess: (memory): Memories => (Option.isSome(memory) ? [[node, memory.value]] : [])
      }),
    { concurrency: "unbounded" }
  )
  return reported.flat()
})
