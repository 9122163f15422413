/**
 * For Drizzle, `queryAs` takes the place of `asUser` in `row-level-security.ts`. Query through `tx`, since `db` takes
 * another connection, which lacks the user's settings.
 */
import { sql } from "drizzle-orm"
import type { NodePgDatabase } from "drizzle-orm/node-postgres"
import { Effect } from "effect"

type User = { readonly tenant: string; readonly id: number }
type Drizzle = NodePgDatabase // or the type of your db, if it has a schema
type Tx = Parameters<Parameters<Drizzle["transaction"]>[0]>[0]

export function queryAs<A>(db: Drizzle, user: User, query: (tx: Tx) => Promise<A>) {
  return Effect.tryPromise(() =>
    db.transaction(async (tx) => {
      await tx.execute(sql`select set_config('role', 'app_user', true),
        set_config('app.tenant_id', ${user.tenant}, true),
        set_config('app.user_id', ${String(user.id)}, true)`)
      return query(tx)
    })
  )
}
