/** The rows of the drill of `PgCache`, and their tests. */
import { mkdtempSync } from "node:fs"
import { join } from "node:path"
import { Effect } from "effect"
import { beforeAll, describe, inject, it } from "vitest"
import * as Redis from "../../redis/programs.ts"
import * as Postgres from "../../support/postgres.ts"
import { isLinux } from "../../support/tools.ts"
import { buildCommand, commandIn } from "../command.ts"
import { ofPostgres, ofServers, onRedis, type Row } from "./incidents.ts"
import { buildInto, run } from "./run.ts"

const rows: ReadonlyArray<readonly [string, Row]> = [
  ...Object.entries(ofPostgres).flatMap(([name, incident]) => [
    [`${name}: layer`, () => Effect.succeed(incident)] as const,
    [`${name}: layerShared`, onRedis(incident)] as const
  ]),
  ...Object.entries(ofServers)
]

const isQuick = (name: string) => name === "PostgreSQL is killed: layer"

/** The limit on a row only catches hangs. */
const timeout = 600_000

export const suite = (which: "for each change" | "nightly"): void => {
  describe.skipIf(!Postgres.isInstalled || !Redis.isInstalled || !isLinux)("a service on PgCache survives", () => {
    let built = ""
    beforeAll(async () => {
      built = mkdtempSync(join(inject("programs"), "drill-"))
      await Promise.all([buildInto(built), which === "nightly" && buildCommand(built)])
    })
    for (const [name, row] of rows.filter(([name]) => isQuick(name) !== (which === "nightly"))) {
      const drill = Effect.scoped(
        Effect.flatMap(
          Effect.suspend(() => row(commandIn(built))),
          (incident) => run(incident, built)
        )
      )
      it(name, ({ signal }) => Effect.runPromise(drill, { signal }), timeout)
    }
  })
}
