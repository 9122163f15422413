/**
 * Sends reads and writes, and records them. A key is an organisation, and its version is the number of its todos. All
 * times are taken here, so a read counts as later than a write only if it was sent after that write's answer.
 */
import { Effect } from "effect"
import type { Seen } from "../lab/fresh/judge.ts"
import type { Process } from "./Process.ts"

export interface Failure {
  readonly route: "read" | "write"
  readonly key: number
  readonly at: number
  readonly error: string
}

export class History {
  readonly reads: Array<Seen> = []
  readonly writes: Array<Seen> = []
  readonly failures: Array<Failure> = []
  /** The number of confirmed writes of each key. */
  readonly versions = new Map<number, number>()

  /** Gives the version that a process reads, unless the read fails. */
  read({ ask, name }: Process, key: number): Effect.Effect<number | undefined> {
    return Effect.suspend(() => {
      const began = performance.now()
      return Effect.map(ask("read", key), (answer) => {
        if ("error" in answer) {
          this.failures.push({ route: "read", key, at: performance.now(), error: answer.error })
          return undefined
        }
        this.reads.push([key, answer.value, "a read", began, name])
        return answer.value
      })
    })
  }

  /** Says whether the write is confirmed. If not, it may still commit, so the key must not be written again. */
  write({ ask, name }: Process, key: number): Effect.Effect<boolean> {
    return Effect.map(ask("write", key), (answer) => {
      if ("error" in answer) {
        this.failures.push({ route: "write", key, at: performance.now(), error: answer.error })
        return false
      }
      const version = (this.versions.get(key) ?? 0) + 1
      this.versions.set(key, version)
      this.writes.push([key, version, "write", performance.now(), name])
      return true
    })
  }
}
