/**
 * Do stores in front of PostgreSQL return rows that it never committed, or no longer has?
 * `npm run lab -- database MODE...`, where `all` stands for every mode; without a mode it lists them.
 *
 *   --cache nodes|redis  default nodes
 *   --seconds N          for each mode, default 10
 *   --processes N        default 3
 *   --pace N             multiplies the pauses between reads and between writes, default 1
 *   --seed N             of what the processes do, default 1
 *   --audit correct      audits every hit, which must raise no alarm
 *   --audit forgetful    also leaves one write in a hundred without its invalidation: alarms must name those rows alone
 *   --without track      without `Transactions.track`, which must give wrong reads
 *   --without outbox     the same for the outbox, in the modes from `rules` on
 *
 * Exits with 1 if a read or an audit was wrong, and with 2 if the run says nothing.
 */
import { fileURLToPath } from "node:url"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect } from "effect"
import * as Postgres from "../../support/postgres.ts"
import * as Alarms from "../fresh/alarms.ts"
import * as Checker from "./Checker.ts"
import { modes } from "./modes.ts"

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    cache: { type: "string", default: "nodes" },
    seconds: { type: "string", default: "10" },
    processes: { type: "string", default: "3" },
    pace: { type: "string", default: "1" },
    seed: { type: "string", default: "1" },
    audit: { type: "string" },
    without: { type: "string" }
  }
})

const refuse = (why: string): never => {
  console.error(why)
  return process.exit(2)
}

const count = (name: "seconds" | "processes" | "pace" | "seed") =>
  /^[1-9]\d*$/.test(values[name]) ? Number(values[name]) : refuse(`--${name} is a positive integer`)

const chosen = positionals.flatMap((name) => (name === "all" ? Object.keys(modes) : name))
if (chosen.length === 0 || !chosen.every((name) => Object.hasOwn(modes, name))) {
  const lines = Object.entries(modes).map(([name, { about }]) => `${name.padEnd(11)} ${about}`)
  refuse(lines.join("\n"))
}
if (values.without !== undefined && !["track", "outbox"].includes(values.without))
  refuse("--without takes track or outbox")
if (!Postgres.isInstalled) refuse("the checker needs PostgreSQL's server")

const seconds = count("seconds")
const settings = {
  cache: values.cache === "nodes" || values.cache === "redis" ? values.cache : refuse("--cache is nodes or redis"),
  isTracked: values.without !== "track",
  audit: Alarms.auditOf(values.audit),
  seed: count("seed"),
  pace: count("pace"),
  processes: count("processes"),
  hasOutbox: values.without !== "outbox",
  worker: fileURLToPath(new URL("worker.ts", import.meta.url))
} as const

const check = (postgres: Postgres.Server, mode: string) =>
  Effect.gen(function* () {
    const { verdict } = yield* Checker.start({ ...settings, postgres, mode })
    const { audits, reads, troubles, wrong, ...counts } = yield* Effect.delay(verdict, seconds * 1000)
    const isTooFew = counts.hits < 100 || counts.commits < 10
    const word = wrong > 0 ? "WRONG" : isTooFew ? "TOO FEW HITS OR COMMITS" : "right"
    const details = Object.entries(counts).map(([name, value]) => `${name}=${value}`)
    console.log(`${word} ${mode} on ${settings.cache}: ${wrong} of ${reads};`, ...details)
    for (const [what, times] of Object.entries(troubles)) console.log(`  ${times} times: ${what}`)
    const areAuditsRight = settings.audit === undefined || Alarms.report(settings.audit, audits.audited, audits)
    if (wrong > 0 || !areAuditsRight) process.exitCode = 1
    else if (isTooFew) process.exitCode ??= 2
  }).pipe(Effect.scoped)

Effect.gen(function* () {
  const postgres = yield* Postgres.start()
  for (const mode of chosen) yield* check(postgres, mode)
}).pipe(Effect.scoped, NodeRuntime.runMain)
