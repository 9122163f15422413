/** The tables of the programs, and the random SQL of one unit. */
import type { Random } from "../simulation/Random.ts"
import type { Query, Setting, Step, Transaction } from "./Program.ts"

/** Makes the tables, with two rows for each unit. The layer declares `items`, and does not know of `others`. */
export const schema = (units: number): string => `
  drop schema public cascade;
  create schema public;
  create table items (unit int, n int, note text, primary key (unit, n));
  insert into items select unit, n, 'old' from generate_series(0, ${units}) unit, generate_series(1, 2) n;
  create table others (like items including all);
  insert into others table items;
  create function add(unit int, n int) returns int language sql as 'insert into items values (unit, n) returning n'`

/**
 * The columns that show what a statement runs under: the settings that anybody has changed, and the program's locks.
 * Those of a transaction count as changed for good once they were, and PgBouncer changes the application's name.
 */
const surroundings = `
  current_setting('transaction_isolation') as isolation,
  (select string_agg(name || '=' || setting, ' ' order by name) from pg_settings
    where source = 'session' and name !~ '^transaction_|^application_name') as settings,
  (select count(*)::int from pg_locks where locktype = 'advisory' and classid = 7 and pid = pg_backend_pid()) as locks`

/** A query as the report shows it. */
export const abridged = (text: string): string => text.replace(surroundings, " SETTINGS, LOCKS").replaceAll("\n", "\\n")

/** A text that the reply to a unit's confirmed write contains. */
export const receipt = (id: number): string => `<stored ${id}>`

export const query = (text: string): Query => ({ kind: "query", text })

/** Updates of several rows, and of one row: of a column that may be ignored, of nothing, and of another column too. */
const updates = [
  "note = note || '+' where unit = $1",
  `note = note || '+' where unit = $1 and n = 1 returning note,${surroundings}`,
  "note = note where unit = $1 and n = 1",
  "note = note || '+', n = -n where unit = $1 and n = 2 returning n, note"
]

/** What a unit may use where it runs. */
export interface Leeway {
  /** Whether nobody else uses its connection meanwhile, and its next query gets the same one. */
  readonly isAlone: boolean
  /** Whether it may use the driver's streams: `COPY` and cursors. */
  readonly hasStreams: boolean
  /** Whether its phase has no other caller. */
  readonly isOnly: boolean
}

/** The ways to draw the SQL of the unit `id`. */
export const sqlOf = (random: Random, setting: Setting, id: number) => {
  const { driver, hasPgBouncer, setUp, size } = setting
  const table = random.chance(0.9) ? "items" : "others"
  const own = `where unit = ${id}`
  let last = 2
  const insert = () => `insert into ${table} values (${id}, ${++last}, 'new')`
  const select = `select n, note,${surroundings} from ${table} ${own} order by n`

  const commented = (text: string, mayNest = true) =>
    random.weighted([
      [12, text],
      [1, `/* commit; */ ${text}`],
      [1, `-- begin;\n${text}`],
      [1, `${text}; -- rollback`],
      [mayNest ? 1 : 0, `/* a /* nested; */ end; */ ${text}`]
    ])
  const single = (text: string): Query => ({ ...query(commented(text)), ...(random.chance(0.5) && { values: [] }) })
  // PgBouncer 1.18 may never answer postgres.js in the middle of a query, as for parameters or a cursor.
  const mayPause = driver !== "postgres.js" || !hasPgBouncer
  const withValue = (text: string): Query =>
    mayPause ? { kind: "query", text, values: [id] } : single(text.replace("$1", `${id}`))
  const oneOf = <A>(...ways: ReadonlyArray<readonly [weight: number | false, draw: () => A]>): A =>
    random.weighted(ways.flatMap(([weight, draw]) => (weight === false ? [] : [[weight, draw] as const])))()

  const read = () =>
    oneOf(
      [4, () => single(select)],
      [2, () => withValue(select.replace(own, "where unit = $1"))],
      [1, () => single(`select ${id} as id, 'a; commit; b' as quoted, $q$; begin; $q$ as dollars`)]
    )
  const write = () =>
    oneOf(
      [4, () => single(`${insert()} returning n,${surroundings}`)],
      [3, () => withValue(`insert into ${table} values ($1, ${++last}, 'bound') returning unit, n`)],
      [2, () => withValue(`update ${table} set ${updates[id % updates.length]}`)],
      [1, () => single(`delete from ${table} ${own} and n = 2`)],
      [1, () => single(`with added as (${insert()} returning n) select n from added`)],
      [1, () => single(`select add(${id}, ${++last})`)],
      [1, () => single(`do $$ begin ${insert()}; end $$`)],
      [2, () => query(`${insert()}; ${select}`)]
    )
  const failing = () =>
    oneOf<Query>(
      [2, () => single(`insert into ${table} values (${id}, ${++last}), (${id}, 1)`)],
      [1, () => single(`selec ${id}`)],
      [1, () => query(`${insert()}; select 1 / 0`)],
      // PostgreSQL reports a timeout that falls between two statements as a user's request, so only the last has one.
      [1, () => query(`${insert()}; set local statement_timeout = 20; select pg_sleep(3600)`)],
      [driver === "postgres.js" && setUp === "own" && 2, () => ({ ...query("select $1"), values: [undefined] })]
    )
  const atomic = () => query(`create function f${id}_${++last}() returns int language sql begin atomic select 1; end`)

  const stream = ({ isAlone, isOnly }: Omit<Leeway, "hasStreams">) => {
    // postgres.js refuses the other callers' queries while all its connections are in a COPY. Effect SQL has no COPY.
    const mayCopy = driver !== "effect" && isAlone && (isOnly || driver !== "postgres.js")
    const rows = `select n, note from ${table} ${own} order by n`
    const lines = () => Array.from({ length: random.int(1, 3) }, () => `${id}\t${++last}\tcopied\n`)
    return oneOf<Step>(
      [mayCopy && 4, () => ({ kind: "copy in", text: `copy ${table} from stdin`, lines: lines() })],
      [mayCopy && 1, () => ({ kind: "copy out", text: `copy (${rows}) to stdout` })],
      [1, () => (mayPause ? { kind: "cursor", text: rows } : read())]
    )
  }
  const burst = (): Step => ({ kind: "burst", queries: [read(), write(), read()].slice(random.int(0, 1)) })

  const body = (leeway: Leeway, depth: number): ReadonlyArray<Step> =>
    Array.from({ length: random.int(1, 3) }, () =>
      oneOf<ReadonlyArray<Step>>(
        [8, () => [write()]],
        [3, () => [read()]],
        [1, () => [failing()]],
        [driver !== "effect" && 1, () => [burst()]],
        [2, () => [atomic(), single(select)]],
        [2, () => [single(`set local work_mem = ${1000 + id}`), write(), single(select)]],
        [0.5, () => [query("set local statement_timeout = 20"), query("select pg_sleep(3600)")]],
        [1, () => [query(`declare c${++last} cursor for ${select}`), query(`fetch 2 from c${last}`)]],
        [leeway.hasStreams && 2, () => [stream({ ...leeway, isAlone: true })]],
        [depth < 2 && 3, () => [{ kind: "transaction", steps: body(leeway, depth + 1), commits: random.chance(0.5) }]]
      )
    ).flat()

  /** Has the program begin and end a transaction by statements, which `sql.begin` cannot be mixed with. */
  const spelled = (transaction: Transaction): Transaction => {
    // The layer warns that on a shared postgres.js it needs to see each BEGIN.
    const mayNest = driver !== "postgres.js" || setUp === "own"
    const begin = commented(random.pick(["begin", "BEGIN", "start transaction"]), mayNest)
    const end = commented(random.pick(transaction.commits ? ["commit", "COMMIT", "end"] : ["rollback", "abort"]))
    return { ...transaction, texts: { begin, end } }
  }

  const transaction = (leeway: Leeway): Transaction => {
    // All callers want these locks. A transaction takes at most one, so that none is in a deadlock.
    const first = oneOf<ReadonlyArray<Step>>(
      [5, () => []],
      [1, () => [query("set transaction isolation level repeatable read")]],
      [1, () => [query("select pg_advisory_xact_lock(7, 0)::text")]],
      [1, () => [query("select n from items where unit = 0 and n = 1 for update")]]
    )
    const drawn = {
      kind: "transaction",
      steps: [...first, ...body(leeway, 0)],
      commits: random.chance(0.75)
    } as const
    return driver === "pool" || driver === "client" || (driver === "postgres.js" && leeway.isAlone)
      ? spelled(drawn)
      : drawn
  }

  return {
    read,
    write,
    transaction,
    state: () => single(select),
    copy: () => stream({ isAlone: true, isOnly: true }),
    /** A write that is sure to be confirmed, with its {@link receipt}. */
    confirmed: (): Query => query(`insert into items values (${id}, ${++last}, '${receipt(id)}') returning note`),
    /** A transaction that the pool of pg can run by `pool.query`, which closes a connection after any error. */
    plainTransaction: () =>
      spelled({ kind: "transaction", steps: [write(), write(), read()], commits: random.chance(0.5) }),
    /** Any step but a transaction. */
    statement: ({ hasStreams, isAlone, isOnly }: Leeway): Step =>
      oneOf<Step>(
        [6, write],
        [3, read],
        [2, failing],
        [0.5, atomic],
        [(driver !== "postgres.js" || size === 1) && 1, () => query(`begin read write; ${insert()}; commit`)],
        [isAlone && driver !== "effect" && 2, burst],
        [hasStreams && (isAlone || driver !== "pool") && 3, () => stream({ isAlone, isOnly })]
      )
  }
}
