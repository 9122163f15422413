/** Two gates by which a test decides how transactions overlap: one in the database, and one before the driver. */
import { Socket } from "node:net"
import { Effect, Fiber } from "effect"
import { pgClient, promised } from "./support.ts"

/** A write of an item waits while somebody holds the advisory lock of its id. Its transaction has an id by then. */
const trigger = `
  create function gate() returns trigger language plpgsql
    as 'begin perform txid_current(), pg_advisory_xact_lock_shared(old.id); return new; end';
  create trigger gate before update on items for each row execute function gate()`

/**
 * Puts a gate before the rows of `items`. It gives a function that starts a write of an item, and returns when that
 * stands at the gate with its transaction open. So even a single statement can be left open.
 */
export const beforeRows = (url: string) =>
  Effect.gen(function* () {
    const keeper = yield* pgClient(url)
    const ask = (text: string) => promised(() => keeper.query(text))
    yield* ask(trigger)
    return <A, E, R>(id: number, write: Effect.Effect<A, E, R>) =>
      Effect.gen(function* () {
        yield* ask(`select pg_advisory_lock(${id})`)
        const fiber = yield* Effect.forkScoped(write)
        const waiter = `select from pg_locks where locktype = 'advisory' and objid = ${id} and not granted`
        while ((yield* ask(waiter)).rowCount === 0) yield* Effect.sleep(1)
        return { letThrough: ask(`select pg_advisory_unlock(${id})`), result: Fiber.join(fiber) }
      })
  })

/** The message by which PostgreSQL says that a connection is ready, and in no transaction. */
const isIdle = (chunk: Buffer | null) => chunk?.toString("latin1").endsWith("Z\0\0\0\x05I") === true

/** Makes sockets that can hold back a reply which ends a transaction, or a query outside of one. */
export const beforeReplies = (port: number) => {
  let catches: ((deliver: () => void) => boolean) | undefined

  class Gated extends Socket {
    override push(chunk: Buffer | null): boolean {
      return (isIdle(chunk) && catches?.(() => super.push(chunk))) || super.push(chunk)
    }
  }

  return {
    /** Opens a socket for a driver. Some drivers expect it to be connecting, and others call `connect` themselves. */
    open: (): Socket => {
      const socket = new Gated().connect(port, "127.0.0.1").setNoDelay()
      return Object.assign(socket, { connect: () => socket })
    },
    /**
     * Runs `start`, lets so many of these replies pass, and holds the next. It gives the function that delivers it. If
     * the effect that `start` gives ends first, nothing is held.
     */
    hold: <E, R>(start: Effect.Effect<Effect.Effect<unknown, E>, E, R>, passing = 0) =>
      Effect.gen(function* () {
        const held = new Promise<() => void>((resolve) => {
          catches = (deliver) => {
            if (passing-- > 0) return false
            catches = undefined
            resolve(deliver)
            return true
          }
        })
        const end = Effect.map(yield* start, () => {
          catches = undefined
          return undefined
        })
        return yield* Effect.raceFirst(
          promised(() => held),
          end
        )
      })
  }
}
