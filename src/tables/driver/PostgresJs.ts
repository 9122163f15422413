/**
 * Wraps a client of postgres.js, which is a function for tagged templates, in a proxy, the **hook**. It records the
 * statements of loads (computations of cached values), and holds back a commit's result until the **outbox** has
 * invalidated the cache, which it does by querying the changes that triggers have recorded. The `lender` gives
 * connections to those queries, and borrows that of a waiting writer if the pool is full.
 *
 * Each statement goes through a `Sender`, which does the recording and the holding back for a pool, a connection or a
 * transaction. The driver hides a query's text, so the hook keeps the parts that it was written from, its `Source`.
 * Version 3 also hides whether its pool is full, so `Traffic` counts the queries and checkouts that occupy it.
 */
import * as Predicate from "effect/Predicate"
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as WrappedClients from "../../cache/transactions/WrappedClients.ts"
import * as Callers from "../observe/Callers.ts"
import * as Waits from "../observe/Waits.ts"
import * as ParameterTypes from "../text/ParameterTypes.ts"
import * as Facade from "./Facade.ts"
import { addressOf, type ConnectionTarget, type Hooked, type Usage } from "./Hooked.ts"
import { HookedConnection, inCallback, ofPool } from "./HookedConnection.ts"
import { Lender, outsideTransactionOnly } from "./Lender.ts"
import { type Checkout, flagCheckout, type OpenTransaction } from "./OpenTransaction.ts"
import * as Internals from "./PostgresJsInternals.ts"
import * as Leases from "./PostgresJsLeases.ts"
import * as Query from "./PostgresJsQuery.ts"
import * as Source from "./PostgresJsSource.ts"
import { Traffic } from "./PostgresJsTraffic.ts"
import type { Sender } from "./Sender.ts"

type QueryFactory = (...parts: Array<unknown>) => object

interface Sql extends QueryFactory {
  readonly unsafe: QueryFactory
  readonly file: QueryFactory
  /** Only version 4 of postgres.js has these two. */
  readonly batch: QueryFactory
  readonly identifier: QueryFactory
}

interface Reserved extends Sql {
  readonly release: () => void
}

export interface Client extends Sql {
  readonly begin: (...parts: Array<unknown>) => Promise<unknown>
  readonly reserve: (...parts: Array<unknown>) => Promise<Reserved>
  readonly notify: (...parts: Array<unknown>) => Promise<unknown>
  readonly largeObject: (...parts: Array<unknown>) => Promise<unknown>
  readonly options: Leases.Client["options"] &
    Internals.Options &
    ConnectionTarget & { readonly max: number; readonly socket?: unknown }
}

const isTemplate = (value: unknown): value is ReadonlyArray<string> => Array.isArray(value) && "raw" in value

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null

/** Whether the argument of `sql(row)` or `sql(rows)` contains a query as a fragment. */
const hasFragment = (rows: unknown): boolean =>
  [rows]
    .flat()
    .some(
      (row) =>
        isObject(row) && !ArrayBuffer.isView(row) && [row, ...Object.values(row)].some((one) => one instanceof Promise)
    )

/** The parts of a helper such as `sql(name)`, if its text matters to the query that it is put into. */
const sourceOfHelper = (first: unknown, values: ReadonlyArray<unknown>): Source.Source | undefined => {
  if (hasFragment(first)) return { strings: undefined, values, isRawSql: true }
  // The values of a list are parameters, as in `in ${sql(ids)}`.
  if (Array.isArray(first) && !first.some(isObject)) return { strings: ["(null)"], values: first, isRawSql: true }
  // The text of `sql(name)` may name a function that writes.
  return typeof first === "string" && values.length === 0 ? { strings: [first], values, isRawSql: true } : undefined
}

/**
 * Wraps a client, a reserved connection or a transaction in a proxy whose queries go through the sender in `route`.
 * `more` has further members to replace, such as `begin` or `release`. `guard` gets each query first.
 */
const hook = <A extends Sql>(
  sql: A,
  route: Query.Route,
  more: Facade.Members,
  guard?: (query: object) => object
): A => {
  const follow = (query: object, source: Source.Source) => Query.hookQuery(guard?.(query) ?? query, source, route)
  const hookUnsafe =
    (name: "unsafe" | "file") =>
    (first: unknown, ...rest: Array<unknown>) => {
      const strings = name === "unsafe" && typeof first === "string" ? [first] : undefined
      const source = { strings, values: Array.isArray(rest[0]) ? rest[0] : [], isRawSql: true }
      return follow(sql[name](first, ...rest), source)
    }
  const batch = (queries: Array<unknown>) => follow(sql.batch(queries), Source.ofBatch(queries))
  const identifier = (...names: Array<unknown>) =>
    Source.remember(sql.identifier(...names), { strings: [names.join(".")], values: [], isRawSql: true })
  const trap = (_: A, __: unknown, parts: Array<unknown>) => {
    const [made, first, values] = [sql(...parts), parts[0], parts.slice(1)]
    if (isTemplate(first)) {
      // Keeps the user's line in the stack of a query's error, from which the proxy's own frame would push it out.
      Internals.recordOrigin(made, first, trap)
      return follow(made, { strings: first, values, isRawSql: false })
    }
    const source = sourceOfHelper(first, values)
    return source === undefined ? made : Source.remember(made, source)
  }
  return Facade.make(sql, { unsafe: hookUnsafe("unsafe"), file: hookUnsafe("file"), batch, identifier, ...more }, trap)
}

/**
 * Runs a savepoint, and tells the caller's loads that they wait for the driver before and after its body. A load that
 * waits for something unknown would not be cached.
 */
const aroundSavepoint = (begin: (run: (body: () => unknown) => unknown) => Promise<unknown>): Promise<unknown> => {
  const recordings = Callers.recordings()
  if (recordings.length === 0) return begin((body) => body())
  let endWait = Waits.startDriverWait(recordings)
  const waitAgain = () => {
    endWait = Waits.startDriverWait(recordings)
  }
  const original = begin((body) => {
    endWait()
    const result = body()
    // The `then` of a query would send it.
    if (result instanceof Promise) Promise.prototype.then.call(result, waitAgain, waitAgain)
    return result
  })
  const ended = original.finally(() => endWait())
  return cancellable(ended, original)
}

/**
 * Rewrites the arguments of `begin` or `savepoint` so that their callback gets a hooked transaction. A tagged template
 * is first turned into a callback that runs it. `run` calls the callback.
 */
const withHookedBody = (
  parts: Array<unknown>,
  sender: Sender,
  open: OpenTransaction,
  run = (body: () => unknown) => body()
): Array<unknown> => {
  if (isTemplate(parts[0])) return withHookedBody([(tx: Sql) => tx(...parts)], sender, open, run)
  const transaction = (tx: Sql) => {
    const nested =
      (name: string) =>
      (...inner: Array<unknown>) => {
        // The driver sends the `SAVEPOINT` past the hook, so a stand-in is recorded, and completed at once.
        sender.observe({ text: "savepoint nested", parameters: [] })?.(false)
        const original = aroundSavepoint((run) =>
          Reflect.apply(Reflect.get(tx, name), tx, withHookedBody(inner, sender, open, run))
        )
        // The driver rolls a failed savepoint back by a statement that the hook does not see.
        const ended = original.catch((error: unknown) => {
          open.mayLoseWrites = true
          throw error
        })
        return cancellable(ended, original)
      }
    // After these calls, the driver's promise is fulfilled although nothing is committed.
    const withoutCommit =
      (name: string) =>
      (...given: Array<unknown>) => {
        open.mayLoseWrites = true
        return Reflect.apply(Reflect.get(tx, name), tx, given)
      }
    const members = {
      savepoint: nested("savepoint"),
      begin: nested("begin"),
      rollback: withoutCommit("rollback"),
      prepare: withoutCommit("prepare")
    }
    return WrappedClients.add(hook(tx, { sender }, members), sender)
  }
  return parts.map((part) => (Predicate.isFunction(part) ? (tx: Sql) => run(() => part(transaction(tx))) : part))
}

/** Copies the methods `cancel` and `signal` of postgres.js 4 from `original` to the `promise` that wraps it. */
const cancellable = <A>(promise: Promise<A>, original: object): Promise<A> => {
  const { cancel, signal } = Object(original)
  if (cancel === undefined) return promise
  const withSignal = (given: unknown) => {
    signal(given)
    return promise
  }
  return Object.assign(promise, { cancel, signal: withSignal })
}

export const ofPostgresJs = (client: Client, usage: Usage): Hooked => {
  const { options } = client
  // A `socket` may lead anywhere.
  const writer: Writer = {
    driver: client,
    address: () => (options.socket === undefined ? addressOf(options) : undefined)
  }
  const traffic = new Traffic(options.max)
  // A pool of one connection allows a plain `BEGIN`.
  const singleConnection = options.max === 1 ? new HookedConnection(writer) : undefined
  /** Whether a query of the outbox would become part of the application's transaction, or abort its `COPY`. */
  const isPaused = () => singleConnection?.isInTransaction === true || traffic.hasCopyAtRisk
  const sharing: Leases.Sharing = {
    isPaused,
    onQuery: (query) => traffic.countOfOutbox(Object(query)),
    // Only version 4 closes a connection that does not answer a cancellation. The application's must stay open.
    mayCancel: () => "batch" in client && !usage.isWrapped
  }
  const lender = new Lender({
    isFull: () => traffic.isFull,
    lease: async () => {
      // A query cannot be withdrawn from the pool's queue. So an empty query waits there in place of the outbox's,
      // which leaves the outbox free to borrow a waiting writer's connection meanwhile.
      if (traffic.isFull && !isPaused()) await client.unsafe("select")
      return Leases.ofPool(client, sharing)
    }
  })
  const beginCheckout = () => {
    const endCheckout = traffic.checkouts.begin()
    // The pool may be full now, so the outbox's waiting queries are given any connection that writers have offered.
    lender.serve()
    return endCheckout
  }

  const begin = (...parts: Array<unknown>) => {
    let original: object = {}
    const ended = inCallback(
      writer,
      traffic.deadlockDetector,
      (sender, open) => {
        const transaction = client.begin(...withHookedBody(parts, sender, open, (body) => open.during(body)))
        original = transaction
        return transaction.finally(beginCheckout()).finally(traffic.transactions.begin())
      },
      traffic
    )
    return cancellable(ended, original)
  }

  // postgres.js 3 ends the process if a reserved connection that has closed is queried or released, so `guard` and
  // `isClosed` watch for that. The test leaves out version 4, which has `batch`, and Bun's client, without `transform`.
  const watchReservation = "transform" in options && !("batch" in client) ? Internals.reservations(options) : undefined
  const hookReserved = (sql: Reserved, endCheckout: () => void, checkedOutBy: Checkout) => {
    const { guard = <A>(query: A) => query, isClosed } = watchReservation?.() ?? {}
    const lease = async () =>
      outsideTransactionOnly(Leases.ofReserved(client, { unsafe: (...parts) => guard(sql.unsafe(...parts)) }))
    const connection = new HookedConnection(writer, { lender, lease, activity: traffic }).hold(checkedOutBy)
    const release = () =>
      connection.release(() => {
        endCheckout()
        // A connection that has closed is back in the pool already.
        if (isClosed?.() !== true) sql.release()
      })
    return hook(
      sql,
      { sender: connection },
      { release, [Symbol.dispose]: release, [Symbol.asyncDispose]: release },
      guard
    )
  }
  const reserve = (...parts: Array<unknown>) => {
    const [original, endCheckout] = [client.reserve(...parts), beginCheckout()]
    // The caller's async context is flagged, so that the cache can tell which code may be in this connection's
    // transaction.
    const [checkedOutBy, endWait] = [flagCheckout(), Waits.startDriverWait(Callers.recordings())]
    const reserved = original.then(
      (sql) => {
        endWait()
        return hookReserved(sql, endCheckout, checkedOutBy)
      },
      (error: unknown) => {
        endWait()
        endCheckout()
        checkedOutBy.flag?.end()
        throw error
      }
    )
    return cancellable(reserved, original)
  }
  /** Counts the calls of a member that makes its queries inside the driver, where the hook would not see them queue. */
  const counted =
    (name: "notify" | "largeObject") =>
    async (...parts: Array<unknown>) => {
      const sent = client[name](...parts)
      traffic.count(sent)
      return sent
    }
  const members = { begin, reserve, notify: counted("notify"), largeObject: counted("largeObject") }
  return {
    proxy: hook(client, { sender: singleConnection ?? ofPool(writer, traffic), traffic }, members),
    lender,
    writer,
    connections: singleConnection === undefined ? "unknown" : "one",
    typeOf: ParameterTypes.ofPostgresJs,
    // Completes a warning: the statements whose writes can be lost if the outbox shares this client.
    atRisk: "a COPY, or of a transaction that sql.file begins"
  }
}
