/**
 * The table and its writers. A writer has rows of its own in each organisation, so none waits for another. Each commit
 * adds one to the sum of those rows, which is their version.
 */
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Names from "../../../../src/pgcache/sql/LogNames.ts"
import { connect } from "../../../support/plainSql.ts"
import * as Random from "../../simulation/Random.ts"
import { type History, poison } from "./History.ts"
import { lowLimits, orgs, type Program, turns, writers } from "./Program.ts"

export const items = PgCache.table("items", { org: "integer" })

/** The rows of -1 are there to be removed, and those of the organisations from 100 on fill a bulk write. */
export const table = `
  create table items (id serial primary key, org int, writer int, n int);
  create index on items (org);
  insert into items (org, writer, n)
    select org, writer, case when at = 0 then ${turns} else -1 end
    from unnest(array[${orgs}]) as org, unnest(array[${writers}]) as writer, generate_series(0, ${turns}) as at;
  insert into items (org) select generate_series(100, 1200);
  analyze items;
  create table unread (id int primary key)`

/**
 * Changes the table's rights, which fires no trigger. DDL that changed a result would need a lock for which the long
 * writers and the readers would wait in a circle, so the loads count these statements themselves.
 */
export const alter = (url: string, { hasDdl, seed }: Program, history: History) =>
  Effect.gen(function* () {
    const [{ int }, run] = [Random.make(seed, "DDL"), yield* connect(url)]
    for (const text of hasDdl ? ["grant select on items to public", "revoke select on items from public"] : []) {
      yield* history.pace.after(int(600, 1000))
      const span = history.open()
      history.definitions.push(span)
      yield* run(text)
      span.ended = history.now()
    }
  }).pipe(Effect.scoped)

/** Changes the table's trigger function, which only the marker of all definitions shows. That may take a second. */
export const alterFunction = (url: string, { seed }: Program, history: History) =>
  Effect.gen(function* () {
    if (seed % 6 !== 5) return
    const run = yield* connect(url)
    yield* history.pace.after(Random.make(seed, "function").int(100, 300))
    const span = history.open()
    history.definitions.push(span)
    yield* run(`alter function ${Names.defaultSchema}."${Names.functionPrefix}${items.name}" cost 101`)
    // No commit ends the entries meanwhile, since the writers go by the reads.
    yield* history.pace.whilePaused(Effect.sleep("1010 millis"))
    span.ended = history.now()
  }).pipe(Effect.scoped)

/** Changes a listed table that no query reads. The judges are not told, since that excuses no load. */
export const alterUnread = (url: string, { seed }: Program, { pace }: History) =>
  Effect.gen(function* () {
    const [{ int, pick }, run] = [Random.make(seed, "other DDL"), yield* connect(url)]
    for (const column of ["a", "b"]) {
      yield* pace.after(int(600, 1000))
      yield* run(
        pick([`alter table unread add ${column} int`, "grant select on unread to public", "vacuum full unread"])
      )
    }
  }).pipe(Effect.scoped)

/** Makes the log refuse the notes of a transaction that has the setting `model.lose`. */
export const refusal = `alter table ${Names.of().log} add check (current_setting('model.lose', true) is distinct from 'on')`

export const write = (url: string, writer: number, { losesNotes, seed }: Program, history: History) =>
  Effect.gen(function* () {
    const { chance, int, pick, weighted } = Random.make(seed, `writer ${writer}`)
    const run = yield* connect(url)
    const versions = new Map<number, number>()
    const rowOf = (org: number, condition: string) =>
      `id = (select min(id) from items where org = ${org} and writer = ${writer} and ${condition})`
    const add = (org: number, n: number) => `update items set n = n + ${n} where ${rowOf(org, "n > 1")}`
    for (let turn = 0; turn < turns; turn++) {
      yield* history.pace.after(int(0, 200))
      const org = pick(orgs)
      const change = pick([
        add(org, 1),
        `insert into items (org, writer, n) values (${org}, ${writer}, 1)`,
        `delete from items where ${rowOf(org, "n = -1")}`,
        `update items set org = null where ${rowOf(org, "n = -1")}`
      ])
      const kind = weighted([
        [10, "single"],
        [6, "long"],
        [3, "savepoint"],
        [3, "rollback"],
        [1, "replica"],
        [0.5, "flood"],
        [2, "neighbour"],
        [writer === 0 ? 1.5 : 0, "bulk"],
        [losesNotes ? 1 : 0, "lost"]
      ] as const)
      const statements = {
        single: [],
        long: [change],
        savepoint: ["savepoint a", add(pick(orgs), poison), "rollback to a", "savepoint b", change],
        rollback: [add(org, poison)],
        replica: ["set local session_replication_role = replica", change],
        flood: [...Array.from({ length: lowLimits.notes }, () => "insert into items (org) values (99)"), change],
        // The notes of another program's table are no reason for a load.
        neighbour: [
          `insert into ${Names.of().log} (rule, data) select 'other', '{}' from generate_series(0, ${lowLimits.notes})`,
          change
        ],
        bulk: [`update items set n = n + 1 where org between 100 and ${pick([290, 1200])} or ${rowOf(org, "n > 1")}`],
        lost: ["set local model.lose = 'on'", change]
      }[kind]
      const whole = history.open()
      if (kind === "lost") history.losses.push(whole)
      if (kind !== "single") {
        yield* run([`begin isolation level ${pick(["read committed", "repeatable read"])}`, ...statements].join(";"))
        // Meanwhile later transactions commit, so the ids end out of order.
        yield* history.pace.after(chance(kind === "lost" ? 0.7 : 0.1) ? int(150, 400) : int(0, 60))
      }
      if (kind === "rollback") {
        yield* run("rollback")
        continue
      }
      const version = (versions.get(org) ?? 0) + 1
      versions.set(org, version)
      const notes = statements.length + 1
      const commit = { ...history.open(), org, writer, version, notes, isBulk: kind === "bulk" }
      history.commits.push(commit)
      yield* run(kind === "single" ? change : "commit")
      commit.ended = whole.ended = history.now()
    }
  }).pipe(Effect.scoped)
