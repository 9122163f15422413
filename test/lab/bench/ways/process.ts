/** Runs the ways of one server on one build. It sends their labels, and answers each round with the CPU µs of a call. */
import { Effect, Exit, Scope } from "effect"
import { keys, loads, sizes, type Way } from "./values.ts"

export interface Round {
  readonly label: string
  readonly size: keyof typeof sizes
  readonly side: "own" | "bare"
  readonly millis: number
}

const callers = 16

const [server = "", address = ""] = process.argv.slice(2)
const made: Effect.Effect<any, unknown, Scope.Scope> =
  server === "PostgreSQL"
    ? (await import("./ofPostgres.ts")).make(address)
    : (await import("./ofCache.ts")).make(server, Number(address))
const scope = Scope.makeUnsafe()
const { context, waysOf } = await Effect.runPromise(Scope.provide(made, scope))
const ways: Record<string, Record<string, Way>> = {
  small: waysOf("small", sizes.small),
  large: waysOf("large", sizes.large)
}
const run = Effect.runPromiseWith<any>(context)

let next = 0

const measure = async ({ label, millis, side, size }: Round) => {
  const { bare, fill, own } = ways[size]![label]!
  const call = (side === "own" ? own : bare) as Way["own"]
  const sample: unknown = call(next++)
  const isEffect = Effect.isEffect(sample)
  await sample
  const prepare = side === "own" ? fill : call
  // An entry with a tag that has no version yet is loaded twice.
  if (fill !== undefined) for (let at = 0; at < 2 * keys; at++) await (isEffect ? run(prepare!(at)) : prepare!(at))
  const [first, loaded, began, until] = [next, loads.count, process.cpuUsage(), performance.now() + millis]
  const goesOn = () => next < first + callers || performance.now() < until
  const caller = async () => {
    if (isEffect) await run(Effect.whileLoop({ while: goesOn, body: () => call(next++), step: () => {} }))
    else while (goesOn()) await call(next++)
  }
  await Promise.all(Array.from({ length: callers }, caller))
  const { system, user } = process.cpuUsage(began)
  if (fill !== undefined && loads.count > loaded) throw new Error(`"${label}" has missed, on ${server}`)
  return (system + user) / (next - first)
}

process.on("message", (round: Round) => void measure(round).then((micros) => process.send?.(micros)))
process.on("disconnect", () => void run(Scope.close(scope, Exit.void)).finally(() => process.exit()))
process.send?.(Object.keys(ways.small!))
