/** A client's open flights (shared lookups and loads). Those of one key form a linked list, from the latest on. */
import type { OwnedFlight } from "./Flight.ts"

const largeMap = 256

export class FlightsByKey {
  /** The number of flights that have ever been added. Each flight's `number` is its place among them. */
  started = 0
  open = 0
  /** In a large map, a key whose flights have ended stays with the value `undefined` until the map is next copied. */
  #latest = new Map<string, OwnedFlight | undefined>()
  #startedAtCopy = 0

  latest(key: string): OwnedFlight | undefined {
    return this.#latest.get(key)
  }

  keys(): Iterable<string> {
    return this.#latest.keys()
  }

  allLatest(): Iterable<OwnedFlight | undefined> {
    return this.#latest.values()
  }

  add(flight: OwnedFlight): OwnedFlight {
    flight.number = ++this.started
    this.open++
    // The map is replaced by a copy now and then. If keys come and go, V8 rebuilds a map's hash table again and again,
    // and an old table keeps all later tables from being collected.
    if (this.started - this.#startedAtCopy > 1024 + 2 * this.open) {
      this.#latest = new Map([...this.#latest].filter(([, latest]) => latest !== undefined))
      this.#startedAtCopy = this.started
    }
    flight.next = this.#latest.get(flight.key)
    this.#latest.set(flight.key, flight)
    return flight
  }

  remove(flight: OwnedFlight): void {
    this.open--
    let before = this.#latest.get(flight.key)
    if (before === flight) {
      // V8 looks through all deleted entries of a key until it rebuilds the map's table, which is seldom for a large
      // map. So a large map keeps the key.
      if (flight.next === undefined && this.#latest.size < largeMap) this.#latest.delete(flight.key)
      else this.#latest.set(flight.key, flight.next)
    } else {
      while (before !== undefined && before.next !== flight) before = before.next
      if (before !== undefined) before.next = flight.next
    }
    flight.next = undefined
  }
}
