/**
 * Tracks the session changes on each connection of a pg pool, such as a `SET` or a transaction that was left open.
 * After one, a query's result depends on which connection it gets, so nothing from that pool is cached until the change
 * is undone. The pool's events and all queries of its clients arrive here, also those of `pool.query` and of event
 * listeners. The changes are kept by the pool's `Source`, which exists only if the application has wrapped the pool for
 * caching.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import { openTransaction } from "../observe/Source.ts"
import * as Parsed from "../text/Parsed.ts"
import * as Observed from "./Observed.ts"
import { statementOf } from "./PgQuery.ts"

export class PgSessions {
  readonly #writer: Writer
  /** The clients that the pool has handed out. Earlier statements are its set-up of each connection, and no change. */
  readonly #handedOut = new WeakSet<object>()
  readonly #inTransaction = new WeakSet<object>()

  constructor(writer: Writer) {
    this.#writer = writer
  }

  onAcquire(client: object): void {
    this.#handedOut.add(client)
  }

  /** `parts` are the arguments of a client's `query`. */
  onQuery(client: object, [query, values]: ReadonlyArray<unknown>): void {
    const [source, { parameters, text }] = [Observed.sourceOf(this.#writer), statementOf(query, values)]
    const steps = Parsed.stepsOf(text)
    // A step is one statement of the text. Its `control` is set if it begins or ends a transaction.
    for (const { control } of steps) {
      if (control === "begin") this.#inTransaction.add(client)
      else if (control !== undefined && this.#inTransaction.delete(client)) source?.undo(client, openTransaction)
    }
    source?.follow(steps, parameters, client, !this.#handedOut.has(client))
  }

  /** A transaction counts as a session change only if its client goes back to the pool while it is open. */
  onRelease(client: object): void {
    if (this.#inTransaction.has(client)) Observed.sourceOf(this.#writer)?.change(client, openTransaction)
  }

  onRemove(client: object): void {
    Observed.sourceOf(this.#writer)?.onClosed(client)
  }
}
