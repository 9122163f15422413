/** Which forms of `ALTER TABLE` invalidate a declared table. None of them fires a trigger. */
import { describe, expect, layer } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as ReservedKeys from "../../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../../src/core/backend/Service.ts"
import * as Names from "../../../../src/outbox/declare/Names.ts"
import * as Postgres from "../../../support/postgres.ts"
import { guardedProcess } from "../../guarded.ts"
import { missedAfter, readersOf } from "../../readers.ts"
import { isolated, run, serverLayer } from "../../support.ts"

const prices = Outbox.table("prices", { id: "integer" })
const users = Outbox.table("users", {})
const tables = [prices, users]
const readers = readersOf({ row: prices.where({ id: 1 }), all: prices.all, users: users.all })

const table = "create table prices (id int, net int, gross int, label varchar(9), at timestamp)"
const shapes = {
  plain: [table],
  partitioned: [`${table} partition by list (id)`, "create table rest partition of prices default"]
}
const create = (shape: keyof typeof shapes) => run(...shapes[shape], Outbox.migration(tables))

const alter = (...actions: ReadonlyArray<string>) => actions.map((action) => `alter table prices ${action}`)

/** Migrations in their order, each with the readers that it invalidates. */
const migrations: ReadonlyArray<readonly [ReadonlyArray<string>, string]> = [
  [alter("alter net type bigint using net * 100"), "row all"],
  [alter("alter net type bigint using net * 100"), "row all"],
  [["set timezone = 'UTC'", ...alter("alter at type timestamptz")], "row all"],
  [alter('alter label type varchar(9) collate "POSIX"'), "row all"],
  [alter("drop net, add net bigint"), "row all"],
  [alter("rename net to other", "rename gross to net", "rename other to gross"), "row all"],
  [alter("add tax int"), ""],
  [alter("drop tax, add tax int"), "row all"],
  [alter("alter net set not null", "alter net set default 0", "alter net set statistics 5"), ""],
  [alter('alter label type varchar(99) collate "POSIX"'), ""],
  [["grant select (net) on prices to public", "create index on prices (net)", Outbox.migration(tables)], ""],
  [["vacuum full prices"], ""]
]

const inDatabase = isolated({ pool: { maxConnections: 1 } })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a change of columns", (it) => {
    it.effect.each(["plain", "partitioned"] as const)("invalidates a %s table once, if values can change", (shape) =>
      Effect.gen(function* () {
        yield* create(shape)
        const [first, second] = [yield* guardedProcess(tables), yield* guardedProcess(tables)]
        const others = Effect.all([second.check, first.check, Effect.scoped(guardedProcess(tables))])
        for (const [statements, missed] of migrations) {
          const migrate = Effect.andThen(run(...statements), first.check)
          expect(yield* first.run(missedAfter(readers, migrate)), statements[0]).toBe(missed)
          expect(yield* first.run(missedAfter(readers, others)), statements[0]).toBe("")
        }
      }).pipe(inDatabase)
    )

    it.effect("is found by a process that starts afterwards", () =>
      Effect.gen(function* () {
        yield* create("plain")
        const withoutChecks = yield* guardedProcess(tables)
        for (const [statements, missed] of migrations) {
          const deploy = Effect.andThen(run(...statements), Effect.scoped(guardedProcess(tables)))
          expect(yield* withoutChecks.run(missedAfter(readers, deploy)), statements[0]).toBe(missed)
        }
      }).pipe(inDatabase)
    )

    it.effect("is found by a running process, although the cache has lost the fingerprint", () =>
      Effect.gen(function* () {
        yield* create("plain")
        const process = yield* guardedProcess(tables)
        const key = ReservedKeys.ofOutbox(`${Names.queue(prices.name)}/columns`)
        const lose = Service.backendOf(yield* GhostDB).delete([key])
        const migrate = Effect.all([lose, run(...alter("drop net")), process.check])
        expect(yield* process.run(missedAfter(readers, migrate))).toBe("row all")
      }).pipe(inDatabase)
    )
  })
)
