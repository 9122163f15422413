/**
 * What does a rule cost the writers of its table? `npm run lab -- outbox-cost`, with the PostgreSQL whose `initdb`
 * comes first on the PATH. Each figure is a ratio to the same work without a rule: the median of rounds that take
 * turns.
 *
 *   --only large|single|partitions|pgbench
 *   --rounds N   default 5
 *   --seconds N  of each run of `pgbench`, default 10
 *
 * It reads the CPU time of PostgreSQL's backend in `/proc`, so it needs Linux.
 */
import { readFileSync } from "node:fs"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Array as Arr, Effect, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import { connect, drained, notes, run, users } from "../../outbox/support.ts"
import * as RedisServers from "../../redis/servers.ts"
import * as Postgres from "../../support/postgres.ts"

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "10" }
  }
})
const rounds = Arr.range(1, Number(values.rounds))

const isWanted = (kind: string) => (values.only ?? kind) === kind

const summary = (ratios: ReadonlyArray<number>) => {
  const sorted = ratios.toSorted((one, other) => one - other).map((ratio) => ratio.toFixed(2))
  return `${sorted[sorted.length >> 1]} (${sorted[0]} to ${sorted.at(-1)})`
}

const ruleOf = (name: string) =>
  Outbox.rule({ name, table: name, columns: { id: Schema.String }, tags: ({ id }) => [id] })

/** The backend's CPU time for the statements, in milliseconds. The pool has one connection. */
const cpuOf = (statements: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const [backend] = yield* run("select pg_backend_pid() as pid")
    const read = () => Number.parseInt(readFileSync(`/proc/${Reflect.get(backend!, "pid")}/schedstat`, "utf8"), 10)
    const before = read()
    yield* run(...statements)
    return (read() - before) / 1e6
  })

/** Single rows take turns in many short rounds, so that a change in the machine's load meets all tables alike. */
const works = {
  "one UPDATE of 100,000 rows": {
    kind: "large",
    rows: 100_000,
    turns: 1,
    statementsOf: (table: string) => [`update ${table} set n = n + 1`]
  },
  "UPDATEs of one row": {
    kind: "single",
    rows: 200,
    turns: 10,
    statementsOf: (table: string) => Arr.range(1, 200).map((id) => `update ${table} set n = n + 1 where id = ${id}`)
  },
  "the same without planning and round trips": {
    kind: "single",
    rows: 500,
    turns: 10,
    statementsOf: (table: string) => [
      `do $$ begin for at in 1..500 loop update ${table} set n = n + 1 where id = at; commit; end loop; end $$`
    ]
  }
}

const statements = Effect.gen(function* () {
  const sql = yield* connect(yield* Postgres.start({ autovacuum: "off" }), "postgres", { maxConnections: 1 })
  const columns = "(id int primary key, n int not null default 0, name text not null default 'some name')"
  const tables = { plain: "", noted: "a rule", parted: "a rule, in a partition" }
  yield* Effect.gen(function* () {
    yield* run(...["plain", "noted"].map((table) => `create table ${table} ${columns}`))
    yield* run(
      `create table parted ${columns} partition by range (id)`,
      "create table part partition of parted default"
    )
    yield* run(Outbox.migration([ruleOf("noted"), ruleOf("parted")]))
    for (const [work, { kind, rows, statementsOf, turns }] of Object.entries(works)) {
      if (!isWanted(kind)) continue
      for (const table of Object.keys(tables)) {
        yield* run(`truncate ${table}`, `insert into ${table} (id) select generate_series(1, ${Math.max(rows, 5000)})`)
      }
      const times = yield* Effect.forEach(rounds, () =>
        Effect.andThen(
          run(`truncate ${notes}`, `vacuum full ${Object.keys(tables)}`),
          Effect.replicateEffect(
            Effect.forEach(Object.keys(tables), (table) => cpuOf(statementsOf(table))),
            turns
          )
        )
      ).pipe(Effect.map(Arr.flatten))
      for (const [at, what] of Object.values(tables).entries()) {
        if (at === 0) continue
        const ratio = summary(times.map((turn) => turn[at]! / turn[0]!))
        const added = summary(times.map((turn) => ((turn[at]! - turn[0]!) * 1000) / rows))
        console.log(`CPU of ${work}, with ${what}: ${ratio}, or ${added} µs more for a row`)
      }
    }
  }).pipe(Effect.provideService(SqlClient.SqlClient, sql))
}).pipe(Effect.scoped)

const series = "generate_series(1, 30000) as given (at)"

/** Each work finds the rows that those before it have left. */
const worksOnPartitions = (table: string) => ({
  INSERT: [`insert into ${table} select at, 0, 0 from ${series}`],
  UPDATE: [`update ${table} set n = 1`],
  "INSERT … ON CONFLICT": [
    `insert into ${table} select at + 15000, 0, 0 from ${series} on conflict (id, part) do update set n = 2`
  ],
  "UPDATEs of one row": Arr.range(1, 1000).map((id) => `update ${table} set n = 3 where id = ${id} and part = 0`),
  "an UPDATE that moves its rows": [`update ${table} set part = 1 where id <= 30000`],
  "a MERGE that moves its rows": [
    `merge into ${table} using ${series} on id = at when matched then update set part = 0`
  ],
  DELETE: [`delete from ${table}`]
})

/** The cost of the triggers for rows that move. Its ratios are to a declared table that has all but these. */
const partitions = Effect.gen(function* () {
  const sql = yield* connect(yield* Postgres.start({ autovacuum: "off" }), "postgres", { maxConnections: 1 })
  const ratios: Record<string, Array<number>> = {}
  yield* Effect.gen(function* () {
    for (const table of ["lacking", "noted"]) {
      yield* run(
        `create table ${table} (id int, part int, n int, primary key (id, part)) partition by list (part)`,
        `create table ${table}_0 partition of ${table} for values in (0)`,
        `create table ${table}_1 partition of ${table} default`,
        Outbox.migration([Outbox.table(table, { id: "integer" })])
      )
    }
    yield* run(`do $$ declare one record; begin
      for one in select tgname, tgrelid::regclass from pg_trigger
        where tgrelid::regclass::text like 'lacking%' and tgparentid = 0 and tgname ~ '^ghostdb_on_(merge|leave|enter)_'
      loop execute format('drop trigger %I on %s', one.tgname, one.tgrelid); end loop;
    end $$`)
    for (const _ of rounds) {
      yield* run(`truncate lacking, noted, ${notes}`)
      const own = Object.values(worksOnPartitions("noted"))
      for (const [at, [work, lacking]] of Object.entries(worksOnPartitions("lacking")).entries()) {
        ratios[work] = [...(ratios[work] ?? []), (yield* cpuOf(own[at]!)) / (yield* cpuOf(lacking))]
      }
    }
  }).pipe(Effect.provideService(SqlClient.SqlClient, sql))
  for (const [work, all] of Object.entries(ratios))
    console.log(`CPU of ${work} on partitions, over that without the triggers for moves: ${summary(all)}`)
}).pipe(Effect.scoped)

/** Commits are durable, and take at least 2 ms. A process that drains the outbox shares the machine's cores here. */
const pgbench = Effect.gen(function* () {
  const server = yield* Postgres.start({ fsync: "on", commit_delay: "2000", commit_siblings: "0" })
  const sql = yield* connect(server, "postgres")
  const { port } = yield* Effect.flatMap(RedisServers.freePort, (port) => RedisServers.start(port))
  const rule = Outbox.rule({
    name: "accounts",
    table: "pgbench_accounts",
    columns: { aid: Schema.NumberFromString },
    store: users,
    keys: ({ aid }) => [aid]
  })
  const rate = Effect.map(
    Postgres.client("pgbench", "--builtin=simple-update", "--client=16", `--time=${values.seconds}`, server.url),
    (output) => Number(/tps = ([\d.]+)/.exec(output)?.[1])
  )
  const drainedRate = Effect.scoped(Effect.andThen(Layer.build(Outbox.layer([rule])), Effect.tap(rate, drained)))
  const round = Effect.gen(function* () {
    const plain = yield* rate
    yield* run(Outbox.migration([rule]))
    const [withDrain, withRule] = [yield* drainedRate, yield* rate]
    yield* run(Outbox.removal(rule.name), `vacuum ${notes}`)
    return { plain, withRule, withDrain }
  })
  yield* Postgres.client("pgbench", "--initialize", "--scale=2", server.url)
  const rates = yield* Effect.forEach(rounds, () => round).pipe(
    Effect.provideService(SqlClient.SqlClient, sql),
    Effect.provide(Redis.layer({ url: `redis://127.0.0.1:${port}` }))
  )
  console.log(`pgbench's commits a second: ${rates.map(({ plain }) => Math.round(plain)).join(", ")}`)
  console.log(`  with a rule: ${summary(rates.map(({ plain, withRule }) => withRule / plain))}`)
  console.log(`  and a draining process: ${summary(rates.map(({ plain, withDrain }) => withDrain / plain))}`)
}).pipe(Effect.scoped)

NodeRuntime.runMain(
  Effect.all([
    isWanted("large") || isWanted("single") ? statements : Effect.void,
    isWanted("partitions") ? partitions : Effect.void,
    isWanted("pgbench") ? pgbench : Effect.void
  ])
)
