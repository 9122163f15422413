/** Tracks a client's finite background work, such as a reload, so that a caller can wait for all of it. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"

type Task = Fiber.Fiber<unknown, unknown>

export class Tasks {
  /** False for a **wrapper**, a user's service around clients, whose closing cannot be observed. */
  readonly isOfClient: boolean
  /** True once the client has closed. */
  isClosed = false
  private readonly running = new Set<Task>()
  /** The tasks of the clients to which a wrapper has sent commands. */
  private readonly reached = new Set<Tasks>()

  constructor({ isOfClient }: { readonly isOfClient: boolean }) {
    this.isOfClient = isOfClient
  }

  /** Adds a task. A wrapper's task also counts for the clients behind the wrapper, since a user may wait for either. */
  add(task: Task): void {
    for (const { running } of this.all()) {
      running.add(task)
      task.addObserver(() => running.delete(task))
    }
  }

  /** Records that the wrapper which owns these tasks has sent a command to the client which owns `others`. */
  reach(others: Tasks): void {
    if (others === this || this.reached.has(others)) return
    // Closed clients are dropped, since a wrapper may make a new client for each command.
    for (const tasks of this.reached) if (tasks.isClosed) this.reached.delete(tasks)
    this.reached.add(others)
  }

  /** Whether these are the tasks of a client that is open, or of a wrapper that has reached an open client. */
  hasOpenClient(): boolean {
    return [...this.all()].some(({ isClosed, isOfClient }) => isOfClient && !isClosed)
  }

  /** Ends when no task runs. It also waits for tasks that begin meanwhile. */
  awaitIdle(): Effect.Effect<void> {
    return Effect.suspend(() => {
      const [task] = [...this.all()].find(({ running }) => running.size > 0)?.running ?? []
      return task === undefined ? Effect.void : Effect.andThen(Fiber.await(task), this.awaitIdle())
    })
  }

  private all(): Iterable<Tasks> {
    if (this.reached.size === 0) return [this]
    const all = new Set<Tasks>([this])
    for (const { reached } of all) for (const tasks of reached) all.add(tasks)
    return all
  }
}
