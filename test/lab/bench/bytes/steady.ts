/** How the processes are started whose bytes are compared, so that the same work allocates the same bytes. */
import { pathToFileURL } from "node:url"
import { scriptIn } from "../builds.ts"
import { fixedHeap } from "../calls/heap.ts"

/** An optimizing compiler spares some allocations, from a moment that varies and only after a long warm-up. */
const unoptimized = ["--no-opt", "--no-maglev", "--no-flush-bytecode"]

/** A hit can count a fifth more while V8 marks the old generation, so that is done at once, and seldom. */
const undisturbed = ["--no-incremental-marking", "--initial-old-space-size=512", "--single-threaded"]

/** Node.js's arguments for a process of a staged build. */
export const steady = (from: string): ReadonlyArray<string> => [
  ...fixedHeap,
  ...unoptimized,
  ...undisturbed,
  "--import",
  pathToFileURL(scriptIn(from, "calls/timeless")).href
]
