/** Draws a write whose caller gives up and writes again, as under `Effect.timeout` and `Effect.retry`. */
import { type Program, type Step, type Trouble, unstorables, type Write } from "../Program.ts"
import { type Draw, flag, maybe } from "./draws.ts"

/** Ends a program with such writes. The replies are slow, so the first one's retry is due while the second waits. */
export const withRetriedWrite = (random: Draw, program: Program): Program => {
  const { int, pick } = random
  const at = Math.max(...program.steps.map(({ at }) => at)) + 1000
  const [client, store] = [int(0, program.clients.length - 1), int(0, 2)]
  const write = (...ways: ReadonlyArray<Write["do"]>): Write => ({
    do: pick(ways),
    store,
    key: 0,
    ...flag(random, 0.5, "withOther")
  })
  const second = { ...write("put", "put", "putMany"), ...maybe(random, 0.15, () => ({ gives: pick(unstorables) })) }
  const steps: ReadonlyArray<Step> = [
    { at, client, actions: [write("put")] },
    { at: at + 100, client, givesUpAfter: 5, actions: [write("put", "putMany", "delete", "deleteMany")] },
    { at: at + pick([106, 120, 140]), client, actions: [second], ...maybe(random, 0.15, () => ({ givesUpAfter: 40 })) },
    ...program.clients.map((_, client): Step => ({ at: at + 1500, client, actions: [{ do: "get", store, key: 0 }] }))
  ]
  const lag: Trouble = { at: at + 99, is: "lag", client, delay: pick([30, 60]), lasts: 300 }
  return { ...program, steps: [...program.steps, ...steps], troubles: [...program.troubles, lag] }
}
