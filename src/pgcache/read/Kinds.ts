/** The methods of the clients of pg, PGlite, Drizzle, Kysely and Prisma. Those of postgres.js and Effect are functions. */
const ofClients = [
  ["query", "connect"],
  ["query", "transaction"],
  ["select", "transaction"],
  ["selectFrom", "transaction"],
  ["$queryRaw", "$executeRaw"]
]

/** Whether it is a client of a database. Its statements are observed, so its inner state has no part in a result. */
export const isClient = (value: object): boolean =>
  ofClients.some((names) => names.every((name) => typeof Reflect.get(value, name) === "function"))
