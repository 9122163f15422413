/** What a contender's blocks of requests add up to, and which of its responses are wrong. */
import { median } from "../report.js"
import type { Request } from "./requests.js"

/** What the callers have seen of some requests. */
export interface Block {
  /** How long all of them took, and how long each took. */
  readonly millis: number
  readonly latencies: ReadonlyArray<number>
  /** Each response's status, and the digest of its body. */
  readonly responses: ReadonlyArray<string>
}

/** A block with what it has cost. CPU times are in microseconds. */
export interface Metered extends Block {
  readonly process: number
  readonly postgres: number
  readonly redis: number
  readonly loads: number
}

/** The requests whose response is a failure, or differs from that of the service without a cache. */
export const wrongOf = (
  requests: ReadonlyArray<Request>,
  blocks: ReadonlyArray<Block>,
  uncached: ReadonlyArray<Block>
): Array<Request> => {
  const [actual, expected] = [blocks, uncached].map((all) => all.flatMap(({ responses }) => responses))
  return requests.filter((_, at) => !actual?.[at]?.startsWith("200 ") || actual[at] !== expected?.[at])
}

/** Times are in milliseconds, and costs are those of one request. */
export const figuresOf = (requests: ReadonlyArray<Request>, blocks: ReadonlyArray<Metered>) => {
  const latencies = blocks.flatMap((block) => block.latencies)
  const each = (figure: "millis" | "process" | "postgres" | "redis" | "loads") =>
    blocks.reduce((sum, block) => sum + block[figure], 0) / requests.length
  return {
    median: median(latencies),
    mean: latencies.reduce((sum, one) => sum + one, 0) / latencies.length,
    p99: latencies.toSorted((a, b) => a - b)[Math.ceil(0.99 * latencies.length) - 1] ?? Number.NaN,
    write: median(latencies.filter((_, at) => requests[at]?.method !== "GET")),
    process: each("process") / 1000,
    postgres: each("postgres") / 1000,
    redis: each("redis") / 1000,
    rate: 1000 / each("millis"),
    misses: each("loads")
  }
}

export type Figures = ReturnType<typeof figuresOf>
