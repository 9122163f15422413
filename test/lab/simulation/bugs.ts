/** Bugs, each a change of the sources. They are planted one at a time, and the simulation must find each. */

/** A change of the sources: an existing text and its replacement. */
export interface Change {
  readonly file: string
  readonly find: string
  readonly put: string
}

/** A bug by its name. */
export interface Bug {
  readonly name: string
  /** Whether the worlds of `--fresh` find it. */
  readonly isFresh?: boolean
  readonly changes: ReadonlyArray<Change>
}

/** A part of what keeps old values away does nothing. */
export const switchedOff = (name: string, file: string, find: string, put: string): Bug => ({
  name,
  isFresh: true,
  changes: [{ file, find, put }]
})

const withoutFences: Change = {
  file: "src/server/node/Fences.ts",
  find: "if (run !== this.#run || !(at >= this.#brokenAt)) return false",
  put: "if (run !== '') return true"
}

/** All bugs. Their texts must match the current sources. */
export const bugs: ReadonlyArray<Bug> = [
  {
    name: "the clock of an attempt starts when the command is made",
    changes: [
      {
        file: "src/client/http/ConnectionPool.ts",
        find: "    if (urgent) {\n      this.urgent.add(request)\n",
        put: "    request.writtenAt = this.endpoint.now()\n    if (urgent) {\n      this.urgent.add(request)\n"
      },
      { file: "src/client/http/RequestQueue.ts", find: "      request.writtenAt = writtenAt\n", put: "" },
      {
        file: "src/client/http/Connection.ts",
        find: "const isOverdue = request.writtenAt <= since && this.repliedAt <= since",
        put: "const isOverdue = request.writtenAt <= since"
      }
    ]
  },
  {
    name: "a success does not clear the failures before it",
    changes: [
      {
        file: "src/client/cluster/ClusterState.ts",
        find: "state === undefined || state.consecutiveFailures === 0",
        put: "state === undefined || state.consecutiveFailures >= 0"
      }
    ]
  },
  {
    name: "a reply is handed to the wrong request",
    changes: [
      {
        file: "src/client/http/Connection.ts",
        find: "    this.inFlight.shift()?.settle({ status, body })",
        put: "    let request = this.inFlight.shift()\n    while (request?.isSettled === true) request = this.inFlight.shift()\n    request?.settle({ status, body })"
      }
    ]
  },
  {
    name: "a leader whose connection was reset is trusted when it is back",
    changes: [
      {
        file: "src/client/cluster/ClusterState.ts",
        find: "  return leaderLost(updateReset(self, state, state), node)",
        put: "  return updateReset(self, state, state)"
      }
    ]
  },
  {
    name: "a lock is never released",
    changes: [{ file: "src/cache/flight/Lock.ts", find: "      added = true\n", put: "" }]
  },
  {
    name: "a deadline needs an interruption to end a command",
    changes: [
      {
        file: "src/client/commands/Failover.ts",
        find: "  const { deadline, recorder } = command\n",
        put: "  const { recorder } = command\n  const deadline = Infinity\n"
      },
      {
        file: "src/client/commands/Failover.ts",
        find: "Effect.matchEffect(ended, {",
        put: "Effect.matchEffect(Effect.timeoutFail(ended, {\n      duration: Math.max(command.deadline - now(env), 0),\n      onTimeout: () => new NoMoreServers({ failures: [] })\n    }), {"
      }
    ]
  },
  {
    name: "requests are in flight without a bound",
    changes: [
      {
        file: "src/client/transport/SocketTransport.ts",
        find: "pipelining: settings.pipelining",
        put: "pipelining: Infinity"
      }
    ]
  },
  {
    // A fence would make up for this bug, but GhostDB's own servers have none.
    name: "a write does not detach the call in flight, on servers without fences",
    changes: [
      withoutFences,
      {
        file: "src/cache/flight/SingleFlight.ts",
        find: "    const storing: Array<Flight> = []\n",
        put: "    const storing: Array<Flight> = []\n    if (key !== '') return storing\n"
      }
    ]
  },
  {
    name: "an interruption is swallowed",
    changes: [
      {
        file: "src/client/commands/Execute.ts",
        find: "return env.exchange(node, request.command, exchange, deadline, caller)",
        put: "return Effect.uninterruptible(env.exchange(node, request.command, exchange, deadline, undefined))"
      }
    ]
  },
  {
    name: "requests on a lost connection are sent again silently",
    changes: [
      {
        file: "src/client/http/Connection.ts",
        find: "  private onClosedByNode(): void {\n",
        put: "  private onClosedByNode(): void {\n    const again = [...this.inFlight]\n    this.inFlight.clear()\n    if (again.length > 0) this.owner.onUnprocessed(again)\n"
      },
      {
        file: "src/client/http/Connection.ts",
        find: '    const { detail, reason } = failureOfSystemError(error, "Unreachable")\n',
        put: '    const again = [...this.inFlight]\n    this.inFlight.clear()\n    if (again.length > 0) this.owner.onUnprocessed(again)\n    const { detail, reason } = failureOfSystemError(error, "Unreachable")\n'
      }
    ]
  },
  {
    name: "a node stores what was loaded before a write",
    isFresh: true,
    changes: [withoutFences]
  },
  switchedOff("a node takes a fence that another one gave", "src/server/node/Fences.ts", "run !== this.#run || ", ""),
  switchedOff(
    "a node serves before it was told what it missed",
    "src/server/handoff/Handoff.ts",
    'this.#state._tag === "Returning"',
    "false"
  ),
  switchedOff(
    "a stand-in does not record writes",
    "src/server/Commands.ts",
    "handoff.fallback.written(request.absent, request.key, now)",
    "void 0"
  ),
  switchedOff(
    "a stand-in goes on after the owner's return",
    "src/server/handoff/Terms.ts",
    "owner.term !== term",
    "false"
  ),
  switchedOff(
    "a client takes up a new term without looking for the owner",
    "src/client/cluster/AbsentOwners.ts",
    "const mayBeBack = ",
    "const mayBeBack = false && "
  ),
  switchedOff("tags go by the clocks", "src/cache/tags/SeenVersions.ts", "compare(record,", "compare(undefined,"),
  switchedOff(
    "a node drops its entries if another one cannot be asked",
    "src/server/handoff/HandoffState.ts",
    'serve(awaited, "HideEntries")',
    'serve(nobody, "DropAllEntries")'
  ),
  switchedOff(
    "a node serves its entries though another one could not be asked",
    "src/server/handoff/HandoffState.ts",
    'serve(awaited, "HideEntries")',
    "serve(nobody)"
  ),
  switchedOff(
    "nobody makes up for a node that could not be asked",
    "src/client/cluster/HandoffClient.ts",
    "visited.isReached || ClusterState.isDown(peer)",
    "false"
  ),
  switchedOff(
    "a node goes on after a pause as if nothing had happened",
    "src/server/CacheNode.ts",
    "handoff.paused(sinceMillis, nowMillis)",
    "void 0"
  ),
  switchedOff(
    "a stand-in serves the entries of an earlier outage",
    "src/server/handoff/Terms.ts",
    "mayHaveServed(owner, sighting, now)",
    "false"
  ),
  switchedOff(
    "the write of any key in its bucket refuses a loaded value",
    "src/server/node/WriteHistory.ts",
    "steps === maxSteps",
    "steps === 0"
  ),
  switchedOff(
    "callers share a load whose tag has expired",
    "src/cache/load/Storing.ts",
    ' || validity.right.isInvalidated) outdated.set(key, "invalid")',
    ') outdated.set(key, "invalid")'
  ),
  switchedOff(
    "callers share a value that was refused",
    "src/cache/read/Steps.ts",
    "return state.isOutdated || ",
    "return "
  ),
  switchedOff(
    "every caller counts as earlier than a load",
    "src/cache/flight/SingleFlight.ts",
    "flight.number > began",
    "true"
  ),
  switchedOff(
    "a resolver looks at the stamps after its load",
    "src/cache/load/Load.ts",
    "exit, dependencies, took }",
    'exit, dependencies: source.way === "resolver" ? new Dependencies(backend, holder, undefined) : dependencies, took }'
  ),
  switchedOff(
    "a persisted cache stores without a fence",
    "src/cache/adapters/ClearableEntries.ts",
    "{ ...target, generation:",
    "{ key: target.key, generation:"
  )
]

/**
 * The changed sources for a bug. `read` returns the current text of a file. Throws unless each text to be changed occurs in its
 * file exactly once.
 */
export const planted = ({ changes, name }: Bug, read: (file: string) => string): ReadonlyMap<string, string> => {
  const sources = new Map<string, string>()
  for (const { file, find, put } of changes) {
    const source = sources.get(file) ?? read(file)
    const times = source.split(find).length - 1
    if (times !== 1) throw new Error(`${name}: ${file} must hold this once, and holds it ${times} times:\n${find}`)
    sources.set(
      file,
      source.replace(find, () => put)
    )
  }
  return sources
}
