/**
 * The keys of a client whose removals wait for a retry. The servers may still have their old entries or tag versions, so
 * stores read neither. A read asks before it is sent, because its reply may be from before a retry that succeeds meanwhile.
 */
import type { ClientContext } from "../../core/backend/ClientContext.js"
import { perOwner } from "../../core/model/perProcess.js"

/** A sender retries the removals of some keys. */
export interface Sender {
  /** Equal keys stand for the same entry if their senders have the same place. */
  readonly place: string
  /** Cancels the retry of a key, because a later write has replaced or removed its entry. */
  cancel(key: string): void
}

export class Unsent {
  /** Failed removals are numbered, and this is the number of the last. */
  count = 0
  /** The keys that wait, once for each sender. */
  size = 0
  readonly #keys = new Map<string, Map<Sender, number>>()

  has(key: string): boolean {
    return this.size > 0 && this.#keys.has(key)
  }

  /** Those of the keys that wait, or undefined if none does. */
  among(keys: ReadonlyArray<string>): ReadonlySet<string> | undefined {
    if (this.size === 0) return undefined
    const waiting = keys.filter((key) => this.#keys.has(key))
    return waiting.length === 0 ? undefined : new Set(waiting)
  }

  add(key: string, sender: Sender): void {
    const senders = this.#keys.get(key) ?? new Map<Sender, number>()
    if (!senders.has(sender)) this.size++
    this.#keys.set(key, senders.set(sender, ++this.count))
  }

  delete(key: string, sender: Sender): void {
    const senders = this.#keys.get(key)
    if (senders?.delete(sender) === true) this.size--
    if (senders?.size === 0) this.#keys.delete(key)
  }

  /**
   * Cancels the retries of a key after a confirmed write that began at this {@link count}. They would only remove the
   * new entry.
   */
  overwritten(key: string, place: string, began: number): void {
    for (const [sender, number] of this.#keys.get(key) ?? []) {
      if (sender.place === place && number <= began) sender.cancel(key)
    }
  }
}

export const of: (context: ClientContext) => Unsent = /* @__PURE__ */ perOwner("Unsent/1", () => new Unsent())
