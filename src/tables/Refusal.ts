/**
 * Why a query's result is not cached, for the user. A refusal has a reason, which can be counted, and a sentence that
 * gives its cause and its remedy. In the sentences, "it" is the query, and "the layer" is `PgCache.layer`.
 */

/** The remedy of a `ttl`, worded so that the user sees that it allows old results, and is no mere lifetime. */
const lags = "give the query a ttl if its result may lag for that long"

/**
 * Each sentence follows "because". Its argument is the table, function or error that the refusal is about. If a
 * reason's cases have different remedies, each has a sentence, under the key `reason/case`.
 */
const sentences = {
  unseen: (when: string) =>
    `it waits for a fiber, a queue or a batch that the cache cannot follow, ${when}; do that outside the query, and pass what it gives as an argument`,
  "unseen/promise": (when: string) =>
    `it waits for a promise or a callback that the cache cannot see, ${when}; do that outside the query, and pass what it gives as an argument`,
  "unseen/pool": () =>
    "it waits for a promise or a callback, and the cache has seen none of its statements; if that asks pg, postgres.js or PGlite, wrap the pool in PgCache.driver, and otherwise do it outside the query",
  "unseen/stream": () =>
    "it reads a stream or a cursor, which the cache cannot follow; fetch the rows by a plain statement, or name them all in the option reads",
  "unseen/runtime": () =>
    "it sends a statement from an effect that it runs by itself, as by Effect.runPromise; yield that effect in the query",
  "unseen/abandoned": () =>
    "it has given up a query inside it, as by a timeout or a race; put that around the outer query",
  "unseen/resolver": () =>
    "a batch has answered it that may have run with another caller's services or stores; put the user into each request, and complete the requests in the resolver's own effect",
  "unseen/loader": () =>
    "a batch has answered it that may have run with another caller's AsyncLocalStorage, as a shared DataLoader's does; give each request a loader of its own, or put the user into the loader's keys and the query's arguments",
  "unseen/hook": (what: string) =>
    `the cache cannot observe ${what} in this program; update effect-ghostdb, or report the versions that you use`,
  no_statement: () => "it has read no table",
  transaction: () =>
    "it runs inside a transaction that is not tracked, and that its caller is not known to be in, so a hit could hide the transaction's own writes; begin that with Transactions.drizzle, Transactions.kysely, Transactions.prisma or Transactions.fromCallback",
  "transaction/effect": () =>
    "it runs inside a transaction that is not tracked, and that its caller is not known to be in, so a hit could hide the transaction's own writes; put sql.withTransaction around the call, or inside the query",
  session: (change: string) =>
    `a connection of its pool has changed its state (${change}); make settings local to a transaction inside the query, or give them to the pool's configuration`,
  "session/doubt": (name: string) =>
    `the cache cannot tell the value of a local setting (${name}); set it by a constant or a parameter, and before any savepoint`,
  "session/transaction": () =>
    "a connection of its pool has been given back with an open transaction; end each transaction before its connection's release",
  "session/begin": () =>
    "its client has sent BEGIN as a plain statement, which leaves a transaction open in the pool; use the client's own method, such as sql.withTransaction or sql.begin",
  "session/temporary": (name: string) =>
    `a temporary table may hide its table ${name} on a connection of its pool; drop that, or give it another name`,
  failed_statement: () => "it has caught the failure of one of its statements; handle errors outside the query",
  "failed_statement/open": () =>
    "it has ended before one of its statements; wait for each of them, and put timeouts and races around the query",
  time: (what: string) =>
    `it reads ${what}, which changes without a write; select the times, and compare them after the read, or ${lags}, even past an expiry`,
  "time/stored": () =>
    `it casts a stored text to a time, and that text may be 'now'; store times in a column of their type, cast them after the read, or ${lags}`,
  "time/ignored": (column: string) =>
    `it reads the ignored column ${column}, whose changes are not recorded; leave that out of the statement or of ignoredColumns, or ${lags}`,
  random: () => "it reads Effect's random numbers; draw them outside the query",
  mutated: (what: string) =>
    `${what} has changed during the load; change it only outside the query, and give each call a value of its own`,
  uncopied: (what: string) => `its result has ${what}, which cannot be copied; give it a schema, or return plain data`,
  getter: () =>
    "a getter of its result, or its schema, reads who the caller is; return plain data, and compute that part outside the query",
  unrepeated: (causeAndRemedy: string) => `its keys never repeat, since ${causeAndRemedy}`,
  unprofitable: () => "its recent loads have not led to hits",
  store: () =>
    "it reads a store or names a tag, whose invalidations do not reach it; read the store outside the query, or make that a PgCache.query too",
  other_layer: (name: string) =>
    `it reads the query ${name} of another layer, whose log does not reach it; provide one layer for both queries, or read that one outside this one`,
  inner: () => "it calls a query whose result is not cached",
  unlisted: (table: string) => `it reads the table ${table}, which the layer lacks; add that to the layer's tables`,
  untracked: (what: string) => `it reads ${what}, whose changes fire no trigger; read that outside the query`,
  volatile: (name: string) =>
    `it calls the volatile function ${name}; declare that STABLE if it only reads, or call it outside the query`,
  effect: (name: string) =>
    `it calls the function ${name}, which has an effect or a new result each time; call that outside the query`,
  opaque: (name: string) => `it calls the function ${name}, whose reads are unknown; call that outside the query`,
  "opaque/dynamic": (name: string) =>
    `it calls the function ${name}, whose reads are unknown, since it has EXECUTE; write it without that, or call it outside the query`,
  writes: () => "it sends a statement that writes, or is no query; send that outside the query",
  locks: () => "it locks rows; send that statement outside the query",
  elsewhere: () =>
    "it runs on a replica, or on another database than the layer; connect both to the same database on the primary",
  "elsewhere/dialect": () => "it sends a statement to another database than PostgreSQL; send that outside the query",
  unmigrated: (name: string) =>
    `the database lacks the function ${name}, which finds the rows that a statement reads; run the SQL of PgCache.migration`,
  unplanned: (error: string) => `PostgreSQL has not planned one of its statements (${error}); it is asked again later`,
  "unplanned/long": () =>
    "one of its statements is too long to be planned; send its values as parameters, or as an array",
  "unplanned/hidden": () =>
    "the driver does not show the text of one of its statements, as for a file; send that as a text",
  "unplanned/escapes": () =>
    "one of its statements has Unicode escapes, which hide what it names; write those characters as they are",
  "unplanned/catalog": (error: string) =>
    `the layer cannot read the catalog (${error}); grant its role the right, or end the lock, that this error names`,
  changed: () => "the definition of something that it reads has just changed; the next result is cached"
}

export type Case = keyof typeof sentences

export type Reason = Exclude<Case, `${string}/${string}`>

export interface Refusal {
  readonly _tag: "Refusal"
  readonly reason: Reason
  /** The cause and the remedy, as a clause that follows "because". */
  readonly message: string
  /** True if the cause is only suspected, so that it is counted without a warning. */
  readonly isGuess?: boolean | undefined
}

export const make = (which: Case, subject = ""): Refusal => ({
  _tag: "Refusal",
  // Each case begins with a reason.
  reason: which.split("/")[0] as Reason,
  message: sentences[which](subject)
})
