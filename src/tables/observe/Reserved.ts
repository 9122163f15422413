/**
 * Wraps the connections of Effect's `sql.reserve`, to notice statements such as `SET` that change their sessions, and
 * so stop the caching of that pool's results. These statements bypass the client's compiler, where all others are seen.
 * A `Source` stands for the pool, and its `follow` records what statements change in a connection's session.
 */
import * as Effect from "effect/Effect"
import type * as SqlConnection from "effect/sql/SqlConnection"
import { markerComment } from "../connection/Pool.ts"
import * as Parsed from "../text/Parsed.ts"
import type { Source } from "./Source.ts"

const watchConnection = (connection: SqlConnection.Connection, source: Source): SqlConnection.Connection => {
  const follow = ([text, parameters]: ReadonlyArray<unknown>) => {
    // The cache's own queries are skipped.
    if (typeof text === "string" && !text.endsWith(markerComment))
      source.follow(Parsed.stepsOf(text), Array.isArray(parameters) ? parameters : [], connection)
  }
  return new Proxy(connection, {
    get: (_, name) => {
      const member: unknown = Reflect.get(connection, name)
      if (typeof member !== "function" || !String(name).startsWith("execute")) return member
      return (...parts: ReadonlyArray<unknown>) => {
        // `executeBatch` takes a list of `[text, parameters]`, and the other methods take one text and its parameters.
        const followAll = () => (Array.isArray(parts[0]) ? parts[0] : [parts]).forEach(follow)
        const result: unknown = Reflect.apply(member, connection, parts)
        if (Effect.isEffect(result)) return Effect.andThen(Effect.sync(followAll), result)
        followAll()
        return result
      }
    }
  })
}

/**
 * Wraps `sql.reserve`. A setting that is reset before the connection's release stops caching only until that reset.
 * `onReleased` charges any remaining change to the whole pool, where the connection cannot be told from the others.
 */
export const followed = (reserve: SqlConnection.Acquirer, source: Source): SqlConnection.Acquirer =>
  Effect.flatMap(reserve, (connection) =>
    Effect.as(
      Effect.addFinalizer(() => Effect.sync(() => source.onReleased(connection))),
      watchConnection(connection, source)
    )
  )
