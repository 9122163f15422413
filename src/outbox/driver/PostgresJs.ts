/** The hook for postgres.js, whose client is a function for tagged templates. */
import * as Predicate from "effect/Predicate"
import { Connection, inCallback, ofPool, type Sender } from "./Connection.js"
import type { Hooked } from "./Driver.js"
import * as Facade from "./Facade.js"
import { ifIdle, type Lease, Lender } from "./Lender.js"
import * as Query from "./PostgresJsQuery.js"

type Made = (...parts: Array<unknown>) => object

interface Sql extends Made {
  readonly unsafe: Made
  readonly file: Made
  /** Version 4 has added this. */
  readonly batch: Made
}

interface Reserved extends Sql {
  readonly release: () => void
}

export interface Client extends Sql {
  readonly begin: (...parts: Array<unknown>) => Promise<unknown>
  readonly reserve: () => Promise<Reserved>
  readonly options: {
    readonly max: number
    readonly transform: { readonly column: { readonly from?: ((name: string) => string) | undefined } }
  }
}

type RawRows = ReadonlyArray<ReadonlyArray<Uint8Array | null>> & {
  readonly columns?: ReadonlyArray<{ readonly name: string }>
}

const isTemplate = (value: unknown): value is ReadonlyArray<string> => Array.isArray(value) && "raw" in value

/** Hooks a client, a reserved connection or a transaction. `more` are the members that only some of them have. */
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
    // The name may be that of a function which writes.
    const isName = typeof first === "string" && values.length === 0
    return isName ? Query.remember(made, { strings: [first], values, isPlain: true }) : made
  })
}

/** The arguments of `begin` or `savepoint`, with a body that gets a hooked transaction. A template is a body too. */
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

/** Gives a promise the methods by which version 4 cancels the wait of another for a connection. */
const cancellable = <A>(promise: Promise<A>, original: object): Promise<A> => {
  const { cancel, signal } = Object(original)
  if (cancel === undefined) return promise
  const withSignal = (given: unknown) => {
    signal(given)
    return promise
  }
  return Object.assign(promise, { cancel, signal: withSignal })
}

const decoder = /* @__PURE__ */ new TextDecoder()

/**
 * The outbox's use of a reserved connection. Raw rows escape the client's transforms of values, and the words of the query
 * tell the true names of the columns. Version 3 throws outside all promises if a closed connection gets a query, and its
 * pool has taken such a connection back already.
 */
const leaseOf = ({ options }: Client, sql: Reserved, release: () => void): Lease => {
  let closed: { readonly error: unknown } | undefined
  const query: Lease["query"] = async (text, parameters) => {
    if (closed !== undefined) throw closed.error
    try {
      const rows: RawRows = await Object(sql.unsafe(text, [...parameters])).raw()
      const { from } = options.transform.column
      const names = new Map(from && text.match(/\b[a-z][a-z\d]*(?:_[a-z\d]+)*\b/g)?.map((word) => [from(word), word]))
      const columns = rows.columns?.map(({ name }) => names.get(name) ?? name) ?? []
      return rows.map((row) =>
        Object.fromEntries(row.map((value, at) => [columns[at], value && decoder.decode(value)]))
      )
    } catch (error) {
      const { code, severity, syscall } = Object(error)
      if (severity === "FATAL" || syscall !== undefined || /^CONNECTION_/.test(code)) closed = { error }
      throw error
    }
  }
  return { query, release: () => closed === undefined && release() }
}

export const ofPostgresJs = (client: Client): Hooked => {
  /** How many connections the user's transactions and reservations have or wait for. */
  let held = 0
  const lender = new Lender({
    isFull: () => held >= client.options.max,
    lease: async () => {
      const reserved = await client.reserve()
      return leaseOf(client, reserved, reserved.release)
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
    const lease = async () => ifIdle(leaseOf(client, sql, () => {}))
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
  return { proxy: hook(client, ofPool(client), { begin, reserve }), lender }
}
