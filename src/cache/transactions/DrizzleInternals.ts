/** The private members of Drizzle that `Transactions.drizzle` uses. Without them, its transactions wait twice. */

/** The driver's object through which a transaction of Drizzle sends its statements. */
export const clientOf = (tx: unknown): unknown => Object(tx).session?.client
