/** The paths of a cached query, for any contender that has queries. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type pg from "pg"
import type { Cache } from "../app/Cache.ts"
import * as Row from "../app/rows.ts"
import { idOf } from "../data.ts"
import { calls, loads, type Path, type Round } from "./rounds.ts"

/** The 18 replies to each event. Their loads send no query, so that only the cache's work counts. */
const replies = new Map(
  Array.from({ length: calls }, (_, event) => [
    idOf("event", 3000 + event),
    Array.from({ length: 18 }, (_, at) => ({
      member_id: Row.Id.make(idOf("member", 5 * event + at)),
      user_id: Row.Id.make(idOf("user", 5 * event + at)),
      name: `Member number ${at}`,
      avatar: `https://example.org/avatars/${at}.png`,
      answer: "yes" as const,
      note: null
    }))
  ])
)
const events = [...replies.keys()]

const repliesOn = (cache: Cache, name: string) =>
  cache.query!(
    name,
    Schema.Array(Schema.Struct({ ...Row.Reply.fields, user_id: Row.Id })),
    (event: string) => [["replies", "event_id", event]],
    (event: string) => {
      loads.count++
      const rows = replies.get(event)!
      const [members, users] = [rows.map(({ member_id }) => member_id), rows.map(({ user_id }) => user_id)]
      const named = Effect.succeed([
        ["members", "id", members],
        ["users", "id", users]
      ] as const)
      return Effect.as(cache.reads(named), rows)
    }
  )

const changeReplies = `update replies set note = $1 where (event_id, member_id) in (
  select distinct on (event_id) event_id, member_id from replies where event_id between $2::uuid and $3::uuid)`

let changes = 0

/** The paths of a query with this name. `pool` changes the rows before each round of misses. */
export const readsOn = (cache: Cache, name: string, round: Round, pool: pg.Pool) => {
  const [read, together] = [repliesOn(cache, name), cache.middleware!]
  const readAll = round((at) => together(read(events[at]!)))
  const miss: Path = {
    // `PgCache` would skip the misses of a query that has no hits.
    prepare: () => readAll().then(() => pool.query(changeReplies, [`${changes++}`, events[0], events.at(-1)])),
    run: readAll,
    loads: 1
  }
  const hits = (count: number): Path => {
    const request = Effect.fnUntraced(function* (first: number) {
      for (let at = first; at < first + count; at++) yield* read(events[at % calls]!)
    })
    const run = round((at) => together(request(at)))
    return { prepare: run, run, loads: 0 }
  }
  return { hits, miss }
}
