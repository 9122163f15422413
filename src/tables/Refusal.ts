/** Why the result of a load is not stored. A reason can be counted, and a sentence gives its cause and its remedy. */

/** Each sentence follows "because". Its argument is the table, function or error that the refusal is about. */
const sentences = {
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
}

export const make = (reason: Reason, subject = ""): Refusal => ({
  _tag: "Refusal",
  reason,
  message: sentences[reason](subject)
})
