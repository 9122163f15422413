/** The tag of Effect's SQL client. Replaced because Effect 4 has that client itself. */
export { SqlClient as clientTag } from "effect/sql/SqlClient"
