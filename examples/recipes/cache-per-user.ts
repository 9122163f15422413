/**
 * A repository on Effect SQL that lists, page by page, the posts that a user may see, with their view counts. With
 * `bound`, its methods do not require `PgCache`. The queries have `reads` only so that they also work with the
 * outbox.
 *
 * - With the outbox, pass the current user as an argument. Taking it from the context gives one user another's rows,
 *   since the outbox does not put services into the key.
 * - With `layerShared` or the outbox, `Model.Sensitive` fields reach the cache's server. Leave a password hash out
 *   of the query's `schema`, or set `local: true`.
 */
import { Effect, Schema } from "effect"
import { Model } from "effect/schema"
import { SqlClient, SqlSchema } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"

const BoardUserPage = Schema.Tuple([Schema.Int, Schema.Int, Schema.optionalKey(Schema.Int)])
const unchecked = { disableChecks: true }

class Post extends Model.Class<Post>("Post")({
  id: Schema.Int,
  title: Schema.NullishOr(Schema.String),
  views: Schema.Int,
  created_at: Model.DateTimeInsertFromDate
}) {}

const ignoredColumns = ["views"]
export const posts = PgCache.table("posts", { board: "integer" }, { ignoredColumns })

const makeList = Effect.gen(function* () {
  const sql = yield* SqlClient.SqlClient
  const select = SqlSchema.findAll({
    Request: Schema.Struct({ board: Schema.Int, user: Schema.Int, page: Schema.Int }),
    Result: Post,
    // `makePosts` fills in the views.
    execute: ({ board, user, page }) => sql`select id, title, 0 as views, created_at
      from posts where board = ${board} and (is_public or author = ${user})
      order by id limit 20 offset ${20 * (page - 1)}`
  })
  const list = (board: number, user: number, page = 1) => select({ board, user, page })

  return yield* PgCache.query("posts", list, {
    args: BoardUserPage,
    schema: Schema.Array(Post),
    ttl: "1 hour",
    reads: (board) => [posts.where({ board })]
  }).bound
})

const Page = Schema.Struct({ board: Schema.Int, ids: Schema.Array(Schema.Int) })
const Count = Schema.Struct({ id: Schema.Int, views: Schema.Int })

/**
 * A view must not invalidate the post's lists. So the table ignores that column, and the counts have their own
 * query, which lags by up to its TTL.
 *
 * - Merge the counts outside every cached load, which would keep them for its own TTL.
 * - No exact query may return, filter or sort by the column. A list of the most viewed posts lags too.
 * - Let the update change only that column, in one row. Never write a cached count back.
 *
 * More simply, select the column in the list itself, with a short `ttl` and `audit: false`. But the whole list is
 * then reloaded at each TTL, and no audit checks it.
 */
export const makePosts = Effect.gen(function* () {
  const sql = yield* SqlClient.SqlClient
  const exactList = yield* makeList

  const findCounts = ({ ids }: typeof Page.Type) =>
    sql<typeof Count.Type>`select id, views from posts where ${sql.in("id", ids)}`
  const countsOf = yield* PgCache.query("views", findCounts, {
    args: Page,
    schema: Schema.Array(Count),
    ttl: "10 seconds",
    reads: ({ board }) => [posts.where({ board })],
    audit: false // It is meant to lag.
  }).bound

  const list = Effect.fnUntraced(function* (board: number, user: number, page?: number) {
    const rows = yield* exactList(board, user, page ?? 1)
    const counts = yield* countsOf({ board, ids: rows.map(({ id }) => id) })
    const views = new Map(counts.map(({ id, views }) => [id, views]))
    // Checking each row again can cost more than its query.
    return rows.map((post) => new Post({ ...post, views: views.get(post.id) ?? 0 }, unchecked))
  })
  const view = (id: number) => sql`update posts set views = views + 1 where id = ${id}`
  return { list, view }
})
