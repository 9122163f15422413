/** How many files the system lets a process open. */
import { readFileSync } from "node:fs"

/** How many files the process may open besides connections. */
const otherFiles = 64

/**
 * Connections get a quarter of the limit at least, so that a very low limit still leaves some. The limit can be read
 * only on Linux; elsewhere the number is unlimited.
 */
export const possibleConnections = (): number => {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1]
    return limit === undefined
      ? Number.MAX_SAFE_INTEGER
      : Math.max(Number(limit) - otherFiles, Math.floor(Number(limit) / 4), 1)
  } catch {
    return Number.MAX_SAFE_INTEGER
  }
}
