/** Runs a program once, on the bare driver or with hook and layer, and records what happens. */
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { Effect, Layer, Logger, ManagedRuntime } from "effect"
import pg from "pg"
import { declared, described, lossOf, type Sql } from "./drivers/Application.ts"
import { effectSql } from "./drivers/effectSql.ts"
import { client, pool } from "./drivers/pg.ts"
import { postgresJs } from "./drivers/postgresJs.ts"
import { hasTimeouts } from "./generate.ts"
import type { Finding, History, Outcome } from "./judge.ts"
import { network } from "./Network.ts"
import { type Job, type Outage, type Phase, type Program, unitsOf } from "./Program.ts"
import { perform } from "./perform.ts"
import { query, receipt, schema } from "./statements.ts"
import type * as Subject from "./subject.ts"

/** The servers of a run. */
export interface Place {
  readonly database: string
  readonly ports: { readonly postgres: number; readonly pgBouncer: number; readonly redis: number }
  /** After so many seconds, callers that wait during an outage count as starved. */
  readonly patience: number
}

/** After so many seconds, anything else counts as a hang. */
const longest = 90

/** The layer checks its triggers every five seconds, so a trap for that has sprung within this many milliseconds. */
const longestAmbush = 6000

const openers = { pool, client, "postgres.js": postgresJs, effect: effectSql }

export const run = async (
  { phases, setting }: Program,
  { database, patience, ports }: Place,
  { hasFaults, subject }: { readonly hasFaults: boolean; readonly subject?: typeof Subject | undefined }
): Promise<History> => {
  const urlAt = (port: number) => `postgres://postgres@127.0.0.1:${port}/${database}`
  const admin = new pg.Client(urlAt(ports.postgres))
  await admin.connect()
  await admin.query(schema(Math.max(...phases.flatMap(unitsOf).map(({ id }) => id))))
  if (subject) await admin.query(subject.Outbox.migration(declared(subject, setting), { listen: false }))
  if (subject) await admin.query(subject.PgCache.migration(declared(subject, setting)))
  const rows = async () => {
    const all = "select 'items' as name, * from items union all select 'others', * from others"
    const text = `select unit, string_agg(concat_ws(':', name, n, note), ' ' order by name, n) from (${all}) a group by 1`
    return new Map<number, string>((await admin.query({ text, rowMode: "array" })).rows.map(([id, row]) => [id, row]))
  }
  const before = await rows()

  const net = await network(
    setting,
    { database: setting.hasPgBouncer ? ports.pgBouncer : ports.postgres, cache: ports.redis },
    (port) => admin.query("select pg_terminate_backend(pid) from pg_stat_activity where client_port = $1", [port])
  )
  const urls = { url: urlAt(net.application.port), layerUrl: urlAt(net.layer.port) }
  const application = await openers[setting.driver]({ setting, subject, ...urls })
  const outcomes = new Map<number, Outcome>()
  const log = new Set<string>()
  /** The units whose commit the database has confirmed before a drop, which therefore is no reason for them to fail. */
  const confirmed = new Set<number>()
  let stage = "the start"

  let abort = (_: Finding) => {}
  const aborted = new Promise<Finding>((resolve) => {
    abort = resolve
  })
  const onUncaught = (error: unknown) =>
    abort({ rule: "uncaught", detail: `in ${stage}: ${Object(error).stack ?? error}` })
  const within = <A>(seconds: number, rule: Finding["rule"], what: string, promise: Promise<A>) => {
    stage = what
    const timer = setTimeout(() => {
      const open = [...outcomes].flatMap(([id, { end }]) => (end === undefined ? [id] : []))
      abort({ rule, detail: `${what} has not ended in ${seconds} s. Units under way: ${open.join(", ") || "none"}` })
    }, seconds * 1000)
    return promise.finally(() => clearTimeout(timer))
  }

  const runJob = async ({ on, units }: Job) => {
    await net.state.drop
    let current = units[0]!.id
    outcomes.set(current, { seen: [] })
    const body = async (sql: Sql) => {
      for (const { id, step } of units) {
        const seen: Array<string> = []
        current = id
        outcomes.set(id, { seen })
        await perform(application, sql, step, seen)
        outcomes.set(id, { seen, end: "whole" })
      }
    }
    try {
      // A Client is always held, so that it is cleaned up after a timeout.
      if (on === "pool" && setting.driver !== "client") await body(application.sql)
      else await application.hold(body, on !== "unheard")
    } catch (error) {
      const loss = lossOf(error)
      const isExcused =
        loss === "timeout"
          ? hasTimeouts(setting)
          : loss !== undefined && net.state.hasDropped && !confirmed.has(current)
      outcomes.set(current, { seen: outcomes.get(current)?.seen ?? [], end: { error: described(error), isExcused } })
    }
  }
  const runCallers = (callers: Phase["callers"]) =>
    Promise.all(
      callers.map(async (jobs) => {
        for (const job of jobs) await runJob(job)
      })
    )

  const runOutage = async ({ cause, readers, trouble, writers }: Outage, callers: Phase["callers"], name: string) => {
    const begin = () =>
      cause === "the layer gets no connection" ? net.withoutLayer() : net.withoutCache(cause === "the cache dies")
    const restore = hasFaults ? await begin() : () => {}
    const writes = writers.map(({ job, write }) => {
      const confirmation = net.application.confirms(receipt(write)).then(() => confirmed.add(write))
      const ended = runJob(job)
      return { ended, written: Promise.race([confirmation, ended]) }
    })
    const all = Promise.all([runCallers(callers), ...writes.map(({ ended }) => ended)])
    const limit = subject ? patience : longest
    await within(limit, "starved", `the writing of ${name}`, Promise.all(writes.map(({ written }) => written)))
    if (hasFaults && trouble !== undefined) await net.strike(trouble)
    await within(limit, "starved", `the reading of ${name}`, Promise.all(readers.map(runJob)))
    if (setting.isPatient) restore()
    await all
    restore()
  }

  const runPhase = async ({ callers, fault }: Phase, name: string) => {
    if (fault?.kind === "outage") return runOutage(fault, callers, name)
    const trap = hasFaults && fault !== undefined ? net.set(fault) : undefined
    if (fault?.isAwaited && subject) await Promise.race([trap?.sprung, sleep(longestAmbush)])
    await runCallers(callers)
    await trap?.remove()
  }

  /** Repeats an attempt until it gives true. The limit of the stage ends one that never does. */
  const until = async (attempt: () => Promise<boolean>) => {
    while (!(await attempt())) await sleep(20)
  }
  /** Waits until the pool has replaced what was dropped. From then on, a disconnection has no excuse. */
  const recover = async () => {
    const ask = () => application.sql.query(query("select 1"))
    const answers = () => Promise.allSettled(Array.from({ length: setting.size + 1 }, ask))
    if (net.state.hasDropped) await until(async () => (await answers()).every(({ status }) => status === "fulfilled"))
    net.state.hasDropped = false
  }
  /** Shows that the layer is alive, without which a run would pass for no good reason. */
  const applied = async () => {
    await admin.query("update items set n = -n where unit = 0 and n <> 1")
    await until(async () => (await admin.query("select from ghostdb.ghostdb_outbox limit 1")).rowCount === 0)
  }

  /** Starts the layer, and gives the function that closes it. A shared driver's timeouts may fail a start. */
  const start = async (attempts: number): Promise<() => Promise<void>> => {
    if (subject === undefined || application.layer === undefined) return async () => {}
    const deadline = setting.isPatient ? "1 hour" : "700 millis"
    const cache = subject.Redis.layer({ url: `redis://127.0.0.1:${net.cache.port}`, prefix: `${database}:`, deadline })
    const logger = Logger.make(({ message }) => void log.add(`${stage}: ${message}`))
    const runtime = ManagedRuntime.make(
      application.layer.pipe(Layer.provideMerge(cache), Layer.provideMerge(Logger.layer([logger])))
    )
    try {
      await runtime.runPromise(Effect.void)
    } catch (error) {
      if (attempts === 0 || !hasTimeouts(setting)) throw error
      return start(attempts - 1)
    }
    await applied()
    return () => runtime.dispose()
  }

  const whole = async () => {
    const stop = await within(longest, "layer", "the layer's start", start(20))
    for (const [at, phase] of phases.entries()) {
      const [name, isLast] = [`phase ${at + 1}`, at === phases.length - 1]
      if (isLast && subject) await within(longest, "layer", "the applying of the notes", applied())
      await within(longest, "hang", name, runPhase(phase, name))
      if (!isLast) await within(longest, "hang", `the recovery from ${name}`, recover())
    }
    await within(longest, "hang", "the closing of the layer", stop())
    await within(longest, "hang", "the closing of the pools", application.close())
  }

  // This also gets the unhandled rejections.
  process.on("uncaughtException", onUncaught)
  const failure = await Promise.race([
    aborted,
    whole().then(
      () => undefined,
      (error): Finding => ({ rule: "layer", detail: `${stage} has failed: ${described(error)}` })
    )
  ])
  const history = { outcomes: structuredClone(outcomes), before, after: await rows(), log: [...log] }
  await admin.end()
  return { ...history, failure: failure ?? (await Promise.race([aborted, undefined])), troubles: net.state.troubles }
}
