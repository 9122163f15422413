/** The kinds of writes that a library can make. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { Effect } from "effect"
import { exec, type Library, migrate, promised } from "./support.ts"

export const rename = (id: number) => `update items set name = 'new' where id = ${id} returning id, name`
const refuse = async (tx: Library, id: number) => {
  await tx.run(rename(id))
  throw new Error("refused")
}

/** Each kind gets an item, and says whether it changes that. */
export const kinds: ReadonlyArray<
  readonly [name: string, changes: boolean, run: (db: Library, id: number) => unknown]
> = [
  ["a statement", true, (db, id) => db.run(rename(id))],
  ["a write in a WITH", true, (db, id) => db.run(`/* a */ with done as (${rename(id)}) select * from done`)],
  ["a function that writes", true, (db, id) => db.run(`select "Rename"(${id}) as id`)],
  ["a statement that fails", false, (db, id) => db.run(`update items set id = 20 where id = ${id}`)],
  ["a transaction", true, (db, id) => db.transaction((tx) => tx.run(rename(id)))],
  [
    "a transaction that locks a row before another commits",
    true,
    (db, id) =>
      db.transaction(async (tx) => [
        await tx.run(`select id from items where id = ${id} for update`),
        await tx.run(rename(id))
      ])
  ],
  ["a savepoint", true, (db, id) => db.transaction((tx) => tx.transaction((inner) => inner.run(rename(id))))],
  [
    "a write before a savepoint that is rolled back",
    true,
    (db, id) =>
      db.transaction(async (tx) => [
        await tx.run(rename(id)),
        await tx.transaction((inner) => refuse(inner, 20)).catch(String)
      ])
  ],
  ["a rollback", false, (db, id) => db.transaction((tx) => refuse(tx, id))],
  [
    "a failed commit",
    false,
    (db, id) => db.transaction((tx) => tx.run(`update items set owner = 404 where id = ${id} returning id`))
  ],
  ["a statement after a failed commit", true, (db, id) => db.run(rename(id))]
]

const describeError = (error): unknown =>
  error && { type: error.constructor.name, message: error.message, code: error.code, cause: describeError(error.cause) }

export const outcomeOf = (run: () => unknown) =>
  promised(() =>
    Promise.resolve(run()).then(
      (value) => ({ value }),
      (error) => ({ error: describeError(error) })
    )
  )

/** Makes the tables, the outbox, and the function that one of the kinds calls. */
export const install = (raw) => {
  const rename = "update items set name = 'new' where id = $1 returning id"
  return Effect.andThen(
    migrate(raw),
    promised(() => exec(raw, `create function "Rename"(int) returns int language sql as $$${rename}$$`))
  )
}
