/** The table of the drill. Each organisation has one row, whose version only rises. */
import * as PgCache from "effect-ghostdb/PgCache"

export const todos = PgCache.table("todos", { org_id: "integer" })

export const orgs = 100

export const table = `
  create table todos (org_id int primary key, version int not null default 0);
  insert into todos select generate_series(0, ${orgs - 1})`

/** The last two digits of a version are its organisation. A failed write that commits late undoes no later one. */
export const raise = (version: number): string =>
  `update todos set version = greatest(version, ${version}) where org_id = ${version % orgs}`
