/**
 * The objects through which transactions run on a driver that is wrapped in `Outbox.driver`. Such a driver makes a
 * commit wait for its writes' invalidations, so a helper of `Transactions` need not wait again. Each copy of the
 * package knows only the drivers that it has wrapped, and waits a second time on the others.
 */
import type { Outbox } from "./Outboxes.ts"

/** A transaction as a driver's hook sees it. */
export interface HookedTransaction {
  /** Whether it has committed, and has waited until this outbox has invalidated all that was written since it began. */
  readonly isAppliedBy: (outbox: Outbox) => boolean
}

/** What the hook knows of a client. */
export interface Hook {
  /** The transaction that the client's statements are part of, if any. */
  readonly transaction?: HookedTransaction | undefined
}

const hooks = new WeakMap<object, Hook>()

export const add = <Client extends object>(client: Client, hook: Hook): Client => {
  hooks.set(client, hook)
  return client
}

/** Finds out in which transaction of a wrapped driver the callback of a library's transaction runs. */
export class Observer {
  readonly #seen = new Set<HookedTransaction | undefined>()

  /** Runs a body whose statements go through `client`. */
  around<A>(client: unknown, body: () => Promise<A>): Promise<A> {
    const look = () => this.#seen.add(hooks.get(Object(client))?.transaction)
    look()
    return body().finally(look)
  }

  /** A body that commits by itself, or is retried, spans several transactions, which no single wait covers. */
  isAppliedBy(outbox: Outbox): boolean {
    const [first] = this.#seen
    return this.#seen.size === 1 && first?.isAppliedBy(outbox) === true
  }
}
