/**
 * The function in the database that runs the most frequent queries of `Outbox.layer` on the triggers' records of
 * changed rows: `poll`, `wait` and `lease` read records, and `remove` deletes them. Planning is most of their cost, and
 * a session keeps the plans of a function, also behind a pooler that loses prepared statements. The layer works without
 * it too. The function takes a query's parameters, padded to four, and then its name.
 *
 * Only the cache that owns a queue of records may delete them, and the database's **epoch** grows when an owner
 * changes. The caller adds that check, the **fence**, around the call. Under the epoch 7, a delete is in short:
 *
 *     select ghostdb_queries_HASH(case ghostdb_epoch() when '7' then $1 else '[]' end, $2, $3, $4, 'remove') as answer,
 *       ghostdb_epoch() as epoch
 */
import * as Effect from "effect/Effect"
import * as Sha256 from "../../core/model/Sha256.ts"
import { isRefusal } from "../../tables/connection/Pool.ts"
import { levelColumn, type Query, type Session } from "../../tables/connection/Session.ts"
import { dollarQuoted, literal, qualified } from "../../tables/declare/Quote.ts"
import * as CatalogVersions from "../check/CatalogVersions.ts"
import type { Installation } from "../check/Installation.ts"
import * as Names from "../declare/Names.ts"
import * as FrequentQueries from "./FrequentQueries.ts"
import * as Peek from "./Peek.ts"
import type { Fence } from "./QueryGuards.ts"

const signature = "(text, text, text, text, text)"

/**
 * The function's definition, without its name. It has a branch for each query, gives that query's row as JSON, and runs
 * with its caller's rights. Its settings keep a plan that was made for an empty table from scanning a backlog.
 */
const definitionIn = (schema: string) => {
  // The most general variant of the queries, which also looks at transactions that were open at the last read.
  const variant = {
    schema,
    coarseVersion: CatalogVersions.coarseWithStartTime(schema, /* hasStartTime */ true),
    hasOpen: true,
    limit: Peek.maxRecords
  }
  const branches = Object.entries(FrequentQueries.texts).map(([name, textOf]) => {
    const [usual, repeatable] = [false, true].map((isRepeatableRead) => textOf({ ...variant, isRepeatableRead }))
    const isSpecial = `$5 = '${name}' and current_setting('transaction_isolation') = 'repeatable read'`
    const special = usual === repeatable ? "" : `\n  when ${isSpecial} then\n    ${repeatable} into answer;`
    return `${special}\n  when $5 = '${name}' then\n    ${usual} into answer;`
  })
  return `${signature} returns text language plpgsql
      set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
      as ${dollarQuoted(`declare\n  answer record;\nbegin case${branches.join("")}\n  end case;\n  return to_json(answer);\nend`)}`
}

/**
 * The function's name has a hash of its definition, so that each release calls its own. It is the same in the default
 * schemas `ghostdb` and `public`, since a migration chooses between them only when it runs.
 */
const nameIn = (schema: string) =>
  Names.queryFunctionPrefix +
  Sha256.hex(definitionIn(Names.isDefault(schema) ? Names.schemaPlaceholder : schema)).slice(0, 8)

/** The PL/pgSQL that creates the function if it is missing, and goes on without it if that is refused. */
export const create = (schema: string): string => {
  const name = qualified(schema, nameIn(schema))
  return `
  if to_regprocedure(${literal(name + signature)}) is null then
    begin
      create function ${name}${definitionIn(schema)};
    exception when others then
      raise warning 'GhostDB outbox: writes cost more CPU time, because the function for the queries of its layer cannot be created: %', sqlerrm;
    end;
  end if;`
}

/** Runs a frequent query by the function, or else by `sendText`. */
export type Run = <Row>(
  query: FrequentQueries.Name,
  parameters: ReadonlyArray<string>,
  fence: Fence,
  sendText: () => Query<ReadonlyArray<Row>>
) => Query<ReadonlyArray<Row>>

interface Answer {
  readonly answer: string
  readonly epoch?: string
}

const rowOf = ({ answer, epoch }: Answer) => Object.assign(JSON.parse(answer), { epoch })

export const make = (session: Session, installation: () => Installation): Run => {
  const names = new Map<string, string>()
  /** The catalog's hash when the function was refused but the plain query worked. It is retried after a change. */
  let refusedAt: string | undefined
  return (query, [first = "", second = "", third = "", fourth = ""], fence, sendText) => {
    const { catalogHash, queryFunctions, schema, serverInfo } = installation()
    const name = names.get(schema) ?? nameIn(schema)
    names.set(schema, name)
    // The function asks for the server's start time, which the server may refuse.
    if (!queryFunctions.includes(name) || serverInfo.startedAt === undefined || catalogHash === refusedAt)
      return sendText()
    const call = `${qualified(schema, name)}(${query === "remove" ? fence.records : "$1::text"}, $2::text, $3::text, $4::text, '${query}'::text)`
    // `levelColumn` tells the session at which isolation level the query has run.
    const text = `select ${levelColumn}, ${call} as answer${fence.column}`
    return Effect.matchEffect(session.autocommit<Answer>(text, first, second, third, fourth), {
      onSuccess: (rows) => Effect.succeed(rows.map(rowOf)),
      onFailure: (error) => {
        if (!isRefusal(error)) return Effect.fail(error)
        return Effect.map(sendText(), (rows) => {
          refusedAt = catalogHash
          return rows
        })
      }
    })
  }
}
