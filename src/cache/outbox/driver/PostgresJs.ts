/** The hook for postgres.js, whose client is a function for tagged templates. */
import * as Predicate from "effect/Predicate"
import { Connection, inCallback, ofPool, type Sender } from "./Connection.js"
import * as Facade from "./Facade.js"
import { type Hooked, ifIdle, Lender } from "./Lender.js"
import * as Leases from "./PostgresJsLeases.js"
import * as Query from "./PostgresJsQuery.js"

type Made = (...parts: Array<unknown>) => object

interface Sql extends Made {
  readonly unsafe: Made
  readonly file: Made
  /** A method that only version 4 of postgres.js has. */
  readonly batch: Made
}

interface Reserved extends Sql {
  readonly release: () => void
}

export interface Client extends Sql {
  readonly begin: (...parts: Array<unknown>) => Promise<unknown>
  readonly reserve: () => Promise<Reserved>
  readonly options: Leases.Client["options"] & { readonly max: number }
}

const isTemplate = (value: unknown): value is ReadonlyArray<string> => Array.isArray(value) && "raw" in value

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null

/** Whether the argument of `sql(row)` or `sql(rows)` contains a query as a fragment. */
const hasFragment = (rows: unknown): boolean =>
  [rows].flat().some((row) => isObject(row) && [row, ...Object.values(row)].some((one) => one instanceof Promise))

/**
 * Wraps a client, a reserved connection or a transaction in a proxy whose queries go through `sender`. `more` has
 * further members to replace, such as `begin` or `release`.
 */
const hook = <A extends Sql>(sql: A, sender: Sender, more: Facade.Members): A => {
  const plain =
    (name: "unsafe" | "file") =>
    (first: unknown, ...rest: Array<unknown>) => {
      const strings = name === "unsafe" && typeof first === "string" ? [first] : undefined
      const source = { strings, values: Array.isArray(rest[0]) ? rest[0] : [], isPlain: true }
      return Query.follow(sql[name](first, ...rest), source, sender)
    }
  const batch = (queries: Array<unknown>) => Query.follow(sql.batch(queries), Query.sourceOfBatch(queries), sender)
  return Facade.make(sql, { unsafe: plain("unsafe"), file: plain("file"), batch, ...more }, (...parts) => {
    const [made, [first, ...values]] = [sql(...parts), parts]
    if (isTemplate(first)) return Query.follow(made, { strings: first, values, isPlain: false }, sender)
    if (hasFragment(first)) return Query.remember(made, { strings: undefined, values, isPlain: true })
    // An audit repeats the query with the values of a list, as in `in ${sql(ids)}`.
    if (Array.isArray(first) && !first.some(isObject)) {
      return Query.remember(made, { strings: ["(null)"], values: first, isPlain: true })
    }
    // The text of `sql(name)` is remembered, because it may name a function that writes.
    const isName = typeof first === "string" && values.length === 0
    return isName ? Query.remember(made, { strings: [first], values, isPlain: true }) : made
  })
}

/**
 * Rewrites the arguments of `begin` or `savepoint` so that their callback gets a hooked transaction. A tagged template
 * is first turned into a callback that runs it.
 */
const withHookedBody = (parts: Array<unknown>, sender: Sender): Array<unknown> => {
  if (isTemplate(parts[0])) return withHookedBody([(tx: Sql) => tx(...parts)], sender)
  const transaction = (tx: Sql) => {
    const nested =
      (name: string) =>
      (...inner: Array<unknown>) =>
        Reflect.apply(Reflect.get(tx, name), tx, withHookedBody(inner, sender))
    return hook(tx, sender, { savepoint: nested("savepoint"), begin: nested("begin") })
  }
  return parts.map((part) => (Predicate.isFunction(part) ? (tx: Sql) => part(transaction(tx)) : part))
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

export const ofPostgresJs = (client: Client): Hooked => {
  /** How many connections the user's calls of `begin` and `reserve` hold or are waiting for. */
  let held = 0
  const isFull = () => held >= client.options.max
  const only = client.options.max === 1 ? new Connection(client) : undefined
  const lender = new Lender({
    isFull,
    lease: async () => {
      // A query cannot be withdrawn from the pool's queue. So an empty query waits there in place of the outbox's,
      // which leaves the outbox free to borrow a waiting writer's connection meanwhile.
      if (isFull() && only?.isInTransaction !== true) await client.unsafe("select")
      return Leases.ofPool(client, () => only?.isInTransaction === true)
    }
  })
  const hold = () => {
    let isHeld = true
    held++
    lender.serve()
    return () => {
      if (isHeld) held--
      isHeld = false
    }
  }

  const begin = (...parts: Array<unknown>) => {
    let original: object = {}
    const ended = inCallback(client, (sender) => {
      const transaction = client.begin(...withHookedBody(parts, sender))
      original = transaction
      return transaction.finally(hold())
    })
    return cancellable(ended, original)
  }

  const hookReserved = (sql: Reserved, letGo: () => void) => {
    const lease = async () => ifIdle(Leases.ofReserved(client, sql))
    const connection = new Connection(client, { lender, lease })
    const release = () =>
      connection.release(() => {
        letGo()
        sql.release()
      })
    const disposers = ["dispose", "asyncDispose"].map((name) => [Reflect.get(Symbol, name), release])
    return hook(sql, connection, { release, ...Object.fromEntries(disposers) })
  }
  const reserve = () => {
    const [original, letGo] = [client.reserve(), hold()]
    const reserved = original.then(
      (sql) => hookReserved(sql, letGo),
      (error: unknown) => {
        letGo()
        throw error
      }
    )
    return cancellable(reserved, original)
  }
  return { proxy: hook(client, only ?? ofPool(client), { begin, reserve }), lender }
}
