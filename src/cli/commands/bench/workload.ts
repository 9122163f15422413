/** Chooses the commands that a benchmark sends, and their keys. Pure. */
import { type LoadOperation, type Mix, operations } from "../../line/values.ts"

export type Distribution = "uniform" | "zipf" | "gaussian"

/** Returns a random number, at least 0 and less than 1. */
export type Uniform = () => number

// The exponent of the Zipf distribution, as in the YCSB benchmark. With it, the most used of 1,000 keys gets one
// command in eight.
const zipfExponent = 0.99

const zipf = (size: number, uniform: Uniform): (() => number) => {
  const cumulated = new Float64Array(size)
  let sum = 0
  for (let i = 0; i < size; i++) {
    sum += 1 / (i + 1) ** zipfExponent
    cumulated[i] = sum
  }
  return () => {
    const wanted = uniform() * sum
    let low = 0
    let high = size - 1
    while (low < high) {
      const middle = (low + high) >>> 1
      if (cumulated[middle]! <= wanted) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** The mean is the middle key, and three standard deviations reach the first and the last. */
const gaussian =
  (size: number, uniform: Uniform): (() => number) =>
  () => {
    for (;;) {
      const normal = Math.sqrt(-2 * Math.log(1 - uniform())) * Math.cos(2 * Math.PI * uniform())
      const index = Math.floor(size / 2 + (normal * size) / 6)
      if (index >= 0 && index < size) return index
    }
  }

/** Picks the index of a key, from 0 to `size - 1`. */
export const keyPicker = (distribution: Distribution, size: number, uniform: Uniform): (() => number) => {
  switch (distribution) {
    case "uniform":
      return () => Math.floor(uniform() * size)
    case "zipf":
      return zipf(size, uniform)
    case "gaussian":
      return gaussian(size, uniform)
  }
}

export const operationPicker = (mix: Mix, uniform: Uniform): (() => LoadOperation) => {
  const commands = operations.filter((operation) => mix[operation] > 0)
  const total = commands.reduce((sum, operation) => sum + mix[operation], 0)
  return () => {
    let left = uniform() * total
    for (const operation of commands) {
      left -= mix[operation]
      if (left < 0) return operation
    }
    return commands[0] ?? "get"
  }
}
