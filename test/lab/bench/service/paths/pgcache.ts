/** A process that takes the paths of `PgCache`: a miss, a confirmation and hits. `rounds.ts` says how it is asked. */
import * as ManagedRuntime from "effect/ManagedRuntime"
import pg from "pg"
import { urlOfDatabase } from "../../calls/Place.ts"
import * as PgCache from "../caches/pgcache.ts"
import { readsOn } from "./reads.ts"
import { answer, place, roundsOn } from "./rounds.ts"

const cache = PgCache.reading(place)
const pool = new pg.Pool({ connectionString: urlOfDatabase(place), idleTimeoutMillis: 0 })
const { hits, miss } = readsOn(cache, "replies", roundsOn(ManagedRuntime.make(cache.layer)), pool)

answer({
  "PgCache: a miss": miss,
  "PgCache: a hit with its own confirmation": hits(1),
  "PgCache: six hits with one confirmation": hits(6)
})
