/** Runs the ways of one server on one build. It sends their labels, and answers each round with the CPU µs of a call. */
import { type Context, Effect, Exit, Scope } from "effect"
import { keys, loads, type Size, sizes, type Way } from "./values.ts"

export interface Round {
  readonly label: string
  readonly size: keyof typeof sizes
  readonly side: "own" | "bare"
  readonly millis: number
}

interface Made {
  readonly context: Context.Context<never>
  readonly waysOf: (name: string, size: Size) => Record<string, Way>
}

const callers = 16

const [server = "", address = ""] = process.argv.slice(2)
const made: Effect.Effect<Made, unknown, Scope.Scope> =
  server === "PostgreSQL"
    ? (await import("./ofPostgres.ts")).make(address)
    : (await import("./ofCache.ts")).make(server, Number(address))
const scope = Scope.makeUnsafe()
const { context, waysOf } = await Effect.runPromise(Scope.provide(made, scope))
const ways: Record<string, Record<string, Way>> = {
  small: waysOf("small", sizes.small),
  large: waysOf("large", sizes.large)
}
const run = Effect.runPromiseWith(context as Context.Context<unknown>)

let next = 0

const cpuMicros = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

const measure = async ({ label, millis, side, size }: Round) => {
  const { bare, fill, own } = ways[size]![label]!
  const call = (side === "own" ? own : bare) as Way["own"]
  const sample: unknown = call(next++)
  const isEffect = Effect.isEffect(sample)
  await sample
  const prepare = side === "own" ? fill : call
  // An entry with a tag that has no version yet is loaded twice.
  if (fill !== undefined) for (let at = 0; at < 2 * keys; at++) await (isEffect ? run(prepare!(at)) : prepare!(at))
  const [first, loaded, began] = [next, loads.count, cpuMicros()]
  let isOver = false
  // A round is limited by CPU time, so that a busy machine warms up as much. Reading that time is a system call.
  const goesOn = () => {
    if (next > first && (next - first) % (2 * callers) === 0) isOver = cpuMicros() - began > 1000 * millis
    return !isOver
  }
  const caller = async () => {
    if (isEffect) await run(Effect.whileLoop({ while: goesOn, body: () => call(next++), step: () => {} }))
    else while (goesOn()) await call(next++)
  }
  await Promise.all(Array.from({ length: callers }, caller))
  const spent = cpuMicros() - began
  if (fill !== undefined && loads.count > loaded) throw new Error(`"${label}" has missed, on ${server}`)
  return spent / (next - first)
}

process.on("message", (round: Round) => void measure(round).then((micros) => process.send?.(micros)))
process.on("disconnect", () => void run(Scope.close(scope, Exit.void)).finally(() => process.exit()))
process.send?.(Object.keys(ways.small!))
