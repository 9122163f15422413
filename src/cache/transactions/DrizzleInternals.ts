/** The private members of Drizzle that `Transactions.drizzle` uses. Without them, it waits for the outbox twice. */

/** The driver's object through which a transaction of Drizzle sends its statements. */
export const clientOf = (tx: unknown): unknown => Object(tx).session?.client
