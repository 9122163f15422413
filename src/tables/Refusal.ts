/** Why the result of a load is not stored. A reason can be counted, and a sentence gives its cause and its remedy. */

/** Each sentence follows "because". Its argument is the table, function or error that the refusal is about. */
const sentences = {
  unseen: () =>
    "it waits for something that the cache cannot see; wrap its pool in PgCache.driver, keep streams, cursors and other work outside the query, or name all its rows in the option reads",
  no_statement: () => "it has read no table",
  transaction: () =>
    "it runs inside a transaction that is not tracked, and that its caller is not known to be in, so a hit could hide the transaction's own writes; begin that with Transactions.drizzle, Transactions.kysely, Transactions.prisma or Transactions.fromCallback",
  session: (change: string) =>
    `a connection of its pool has changed its state (${change}); make settings local to a transaction inside the query, or give them to the pool's configuration`,
  failed_statement: () =>
    "one of its statements has failed or has not ended; handle errors and timeouts outside the query",
  time: (what: string) =>
    `it reads ${what}, which changes without a write; give it a ttl, or compare times after the read`,
  random: () => "it reads Effect's random numbers; draw them outside the query",
  mutated: (what: string) => `${what} has changed during the load; give each call a value of its own`,
  uncopied: (what: string) => `its result has ${what}, which cannot be copied; give it a schema, or return plain data`,
  getter: () =>
    "a getter of its result, or its schema, reads who the caller is; return plain data, and compute that part outside the query",
  unrepeated: (causeAndRemedy: string) => `its keys never repeat, since ${causeAndRemedy}`,
  unprofitable: () => "its recent loads have not led to hits",
  store: () =>
    "it reads a store or names a tag, whose invalidations do not reach it; read the store outside the query, or make that a PgCache.query too",
  other_layer: (name: string) => `it reads the query ${name} of another layer, whose log does not reach it`,
  inner: () => "it calls a query whose result is not cached",
  unlisted: (table: string) =>
    `it reads the table ${table}, which the layer lacks; give that to PgCache.migration and to the layer`,
  untracked: (what: string) => `it reads ${what}, whose changes fire no trigger; read that outside the query`,
  volatile: (name: string) =>
    `it calls the volatile function ${name}; declare that STABLE if it only reads, or call it outside the query`,
  effect: (name: string) =>
    `it calls the function ${name}, which has an effect or a new result each time; call that outside the query`,
  opaque: (name: string) =>
    `it calls the function ${name}, whose reads are unknown; call that outside the query, or write it in SQL without EXECUTE`,
  writes: () => "it sends a statement that writes, or is no query; send that outside the query",
  locks: () => "it locks rows; send that statement outside the query",
  elsewhere: () =>
    "it runs on a replica, or on another database than the layer; connect both to the same database on the primary",
  unmigrated: (name: string) =>
    `the database lacks the function ${name}, which finds the rows that a statement reads; run the SQL of PgCache.migration`,
  unplanned: (error: string) => `PostgreSQL has not planned one of its statements (${error}); it is asked again later`,
  changed: () => "the definition of something that it reads has just changed; the next result is cached"
}

export type Reason = keyof typeof sentences

export interface Refusal {
  readonly _tag: "Refusal"
  readonly reason: Reason
  /** The cause and the remedy, as a clause that follows "because". */
  readonly message: string
  /** True if the cause is only suspected, so that it is counted without a warning. */
  readonly isGuess?: boolean | undefined
}

export const make = (reason: Reason, subject = ""): Refusal => ({
  _tag: "Refusal",
  reason,
  message: sentences[reason](subject)
})
