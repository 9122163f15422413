/** Queries on plain connections to PostgreSQL, outside any pool. */
import { Effect } from "effect"
import pg from "pg"

/** A failure has PostgreSQL's message. */
const attempt = <A>(run: () => Promise<A>) => Effect.tryPromise({ try: run, catch: String })

/** Opens a connection until the scope closes, and gives the function that runs its queries. */
export const connect = (url: string) =>
  Effect.gen(function* () {
    const client = new pg.Client(url).on("error", () => {})
    yield* Effect.addFinalizer(() => Effect.sync(() => void client.end()))
    yield* attempt(() => client.connect())
    return (text: string) => attempt(async () => (await client.query(text)).rows)
  })

/** Runs a query on a new connection. */
export const queryAt = (url: string, text: string) => Effect.scoped(Effect.flatMap(connect(url), (run) => run(text)))
