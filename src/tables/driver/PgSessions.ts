/**
 * Tracks the session changes on each connection of a pg pool, such as a `SET` or a transaction that was left open,
 * since they stop caching for that pool. It also sees the statements of `pool.query` and of event listeners.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import { openTransaction } from "../observe/Source.ts"
import * as Parsed from "../text/Parsed.ts"
import * as Observed from "./Observed.ts"
import { statementOf } from "./PgQuery.ts"

export class PgSessions {
  readonly #writer: Writer
  /** The clients that the pool has lent. What it sends before that is its own set-up. */
  readonly #lent = new WeakSet<object>()
  readonly #inTransaction = new WeakSet<object>()

  constructor(writer: Writer) {
    this.#writer = writer
  }

  onAcquire(client: object): void {
    this.#lent.add(client)
  }

  /** `parts` are the arguments of a client's `query`. */
  onQuery(client: object, [query, values]: ReadonlyArray<unknown>): void {
    const [source, { parameters, text }] = [Observed.sourceOf(this.#writer), statementOf(query, values)]
    const steps = Parsed.stepsOf(text)
    for (const { control } of steps) {
      if (control === "begin") this.#inTransaction.add(client)
      else if (control !== undefined && this.#inTransaction.delete(client)) source?.undo(client, openTransaction)
    }
    source?.follow(steps, parameters, client, !this.#lent.has(client))
  }

  onRelease(client: object): void {
    if (this.#inTransaction.has(client)) Observed.sourceOf(this.#writer)?.change(client, openTransaction)
  }

  onRemove(client: object): void {
    Observed.sourceOf(this.#writer)?.onClosed(client)
  }
}
