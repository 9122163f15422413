/** Starts the servers, and tries each seed in a process and a database of its own. */
import { execFile } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { Context, Effect, Layer } from "effect"
import pg from "pg"
import * as RedisPrograms from "../../redis/programs.ts"
import * as RedisServers from "../../redis/servers.ts"
import * as PgBouncer from "../../support/pgBouncer.ts"
import { freePort } from "../../support/ports.ts"
import * as Postgres from "../../support/postgres.ts"
import { bundle } from "./bundle.ts"
import type { Order, Verdict } from "./worker.ts"

/** Whether the machine has all three servers. */
export const isInstalled = Postgres.isInstalled && PgBouncer.isInstalled && RedisPrograms.isInstalled

export interface Options {
  /** What is tried instead of the sources: the previous release's version, the folder of a checkout, or "bare". */
  readonly against?: string | undefined
  /** After so many seconds, callers count as starved. */
  readonly patience?: number | undefined
}

const make = ({ against, patience = 60 }: Options) =>
  Effect.gen(function* () {
    const isControl = against === "bare"
    const folder = yield* Effect.acquireRelease(
      Effect.sync(() => mkdtempSync(join(tmpdir(), "differential-"))),
      (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
    )
    const worker = yield* Effect.promise(() => bundle(folder, isControl ? undefined : against))
    const postgres = yield* Postgres.start({ max_connections: "300" })
    const pgBouncer = yield* PgBouncer.before(postgres)
    const redis = yield* Effect.flatMap(freePort, RedisServers.start)
    const ports = { postgres: postgres.port, pgBouncer: pgBouncer.port, redis: redis.port }
    const admin = yield* Effect.acquireRelease(
      Effect.sync(() => new pg.Pool({ connectionString: postgres.url }).on("error", () => {})),
      (admin) => Effect.promise(() => admin.end())
    )

    let databases = 0
    return async (seed: number): Promise<Verdict> => {
      const database = `differential_${databases++}`
      await admin.query(`create database ${database}`)
      const order: Order = { seed, isControl, database, ports, patience }
      const verdict = await promisify(execFile)(process.execPath, [worker, JSON.stringify(order)], {
        timeout: 600_000
      }).then(
        ({ stdout }): Verdict => JSON.parse(stdout.slice(stdout.lastIndexOf("\n"))),
        (error): Verdict => {
          const detail = `the process has ended without a verdict: ${error.stderr}`
          return { findings: [{ rule: "laboratory", detail }], whole: 0, cut: 0, troubles: 0, log: [] }
        }
      )
      // PgBouncer keeps its connections.
      await admin.query("select pg_terminate_backend(pid) from pg_stat_activity where datname = $1", [database])
      await admin.query(`drop database ${database}`)
      return verdict
    }
  })

class Laboratory extends Context.Service<Laboratory, (seed: number) => Promise<Verdict>>()(
  "test/lab/differential/Laboratory"
) {}

/** The servers, and the worker with the package under test. */
export const layer = (options: Options = {}) => Layer.effect(Laboratory, make(options))

/** Tries a seed. */
export const attempt = (seed: number) => Effect.flatMap(Laboratory, (attempt) => Effect.promise(() => attempt(seed)))
