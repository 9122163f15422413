/** The tag of Effect's SQL client. Replaced because in Effect 4 that client is part of the `effect` package. */
export { SqlClient as clientTag } from "effect/sql/SqlClient"
