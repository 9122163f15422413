/** Scans of all keys under the prefix, which may take several commands. */
import * as Effect from "effect/Effect"
import type { NoMoreServers } from "../../model/GhostDBError.js"
import { type CallEnvironment, now } from "./Call.js"
import { ask } from "./ServerCall.js"

/** One `SCAN` visits about this many keys, so that the server can serve other clients in between. */
const step = "5000"

/** This records when a command ended without finishing its work. */
export interface Moment {
  readonly endedAt: number
  /** The number of writes of this client until then. */
  readonly writes: number
}

export const momentOf = (env: CallEnvironment): Moment => ({ endedAt: now(env), writes: env.writes.count })

/** Whether a command that begins now can count as the continuation of one that ended at that moment. */
export const isRecent = (env: CallEnvironment, { endedAt, writes }: Moment): boolean =>
  now(env) - endedAt < env.settings.deadline && writes === env.writes.count

interface Scan<A> {
  cursor: string
  found: A
  /** Whether the scan will have seen every key when its cursor returns to 0. */
  isWhole: boolean
  /** A cursor is valid on this connection only, because a restarted server has its keys in another order. */
  session: unknown
}

/** The next command resumes a scan that missed its deadline, so a scan ends however large the database is. */
export class Scans<A> {
  private readonly unfinished = new Map<string, Scan<A> & Moment>()

  constructor(
    private readonly env: CallEnvironment,
    /** Makes the empty result of a new scan. */
    private readonly begin: () => A,
    /** Called with the keys, some at a time. */
    private readonly onKeys: (
      found: A,
      keys: ReadonlyArray<string>,
      deadline: number
    ) => Effect.Effect<unknown, NoMoreServers>,
    /** These arguments are added to each `SCAN`. */
    private readonly filter: ReadonlyArray<string> = []
  ) {}

  /** Scans the keys of a server. */
  run(node: string, deadline: number): Effect.Effect<A, NoMoreServers> {
    return Effect.suspend(() => {
      const scan = this.resume(node)
      return Effect.onError(this.steps(scan, node, deadline), () =>
        Effect.sync(() => this.unfinished.set(node, { ...scan, ...momentOf(this.env) }))
      )
    })
  }

  /** Whether a command has seen a part of a server's keys, and the next one goes on. */
  isUnfinished(node: string): boolean {
    return (this.unfinished.get(node)?.cursor ?? "0") !== "0"
  }

  private start(node: string): Scan<A> {
    const session = this.env.connection.sessionOf(node)
    return { cursor: "0", found: this.begin(), isWhole: true, session }
  }

  private resume(node: string): Scan<A> {
    const { env, unfinished } = this
    const scan = unfinished.get(node)
    if (scan === undefined) return this.start(node)
    unfinished.delete(node)
    // Entries may have been written behind the cursor meanwhile. The scan then finishes, and starts over.
    scan.isWhole &&= isRecent(env, scan)
    return scan
  }

  private steps(scan: Scan<A>, node: string, deadline: number): Effect.Effect<A, NoMoreServers> {
    const { begin, env, filter, onKeys } = this
    const pattern = `${env.prefix.replace(/[*?[\]\\^-]/g, "\\$&")}*`
    const restart = () => Object.assign(scan, this.start(node))
    return Effect.gen(function* () {
      while (true) {
        const command = ["scan", scan.cursor, "MATCH", pattern, "COUNT", step, ...filter] as const
        const [reply] = yield* ask(env, node, deadline, [command])
        if (env.connection.sessionOf(node) !== scan.session) {
          restart()
          continue
        }
        const [cursor, keys]: readonly [string, ReadonlyArray<string>] = Array.isArray(reply)
          ? [reply[0], reply[1]]
          : ["0", []]
        if (keys.length > 0) yield* onKeys(scan.found, keys, deadline)
        scan.cursor = cursor
        if (cursor !== "0") continue
        if (scan.isWhole) return scan.found
        scan.isWhole = true
        scan.found = begin()
      }
    })
  }
}
