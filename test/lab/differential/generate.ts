/** Draws the program of a seed. It leaves out what the bare driver does not survive, and what the layer warns of. */
import * as Random from "../simulation/Random.ts"
import type { Job, Outage, Phase, Program, Setting, Step, Trap, Trouble, Unit } from "./Program.ts"
import { query, sqlOf } from "./statements.ts"

/** Seeds take these in turns, and each third round is behind PgBouncer. So any 21 seeds in a row have them all. */
const pairs = [
  ["effect", "shared"],
  ["pool", "own"],
  ["pool", "shared"],
  ["client", "own"],
  ["client", "shared"],
  ["postgres.js", "own"],
  ["postgres.js", "shared"]
] as const

const settingOf = (seed: number): Setting => {
  const random = Random.make(seed, "setting")
  const [driver, setUp] = pairs[seed % pairs.length]!
  const isPg = driver === "pool" || driver === "client"
  const queryTimeout = isPg && random.chance(0.3) ? 400 : 0
  const connectTimeout = driver === "pool" && random.chance(0.25) ? 400 : 0
  return {
    driver,
    setUp,
    hasPgBouncer: Math.floor(seed / pairs.length) % 3 === 2,
    size: driver === "client" ? 1 : random.pick([1, 1, 2, 3]),
    // In pipeline mode, pg answers a timeout by closing the connection.
    pipelines: driver === "client" && queryTimeout === 0 && random.chance(0.6),
    queryTimeout,
    connectTimeout,
    latency: random.pick([0, 0, 3]),
    pollMillis: random.pick([10, 30, 200]),
    // A write that has timed out waits for the cache like any other, and an outage would never learn that it is over.
    isPatient: random.chance(0.9) && queryTimeout + connectTimeout === 0,
    tracksClients: driver === "pool" && random.chance(0.4),
    ignoredColumns: random.chance(0.6) ? random.pick([[], ["note"], ["note"]]) : undefined
  }
}

const sessionSettings = [
  "work_mem = 999",
  "statement_timeout = '1h'",
  "default_transaction_isolation = 'repeatable read'",
  "default_transaction_read_only = on"
]

export const generate = (seed: number): Program => {
  const random = Random.make(seed, "program")
  const setting = settingOf(seed)
  const { driver, hasPgBouncer, queryTimeout, setUp, size } = setting
  const isPostgresJs = driver === "postgres.js"
  const times = <A>(from: number, to: number, draw: () => A) => Array.from({ length: random.int(from, to) }, draw)

  let ids = 0
  const unit = (draw: (sql: ReturnType<typeof sqlOf>) => Step): Unit => ({
    id: ++ids,
    step: draw(sqlOf(random, setting, ids))
  })
  const onPool = (one: Unit): Job => ({ on: "pool", units: [one] })

  /** Runs units on a held connection with a setting and a lock, which PgBouncer's transaction mode does not allow. */
  const session = (units: ReadonlyArray<Unit>, settings = sessionSettings): Job => {
    if (hasPgBouncer) return { on: "held", units }
    const [lock, chosen] = [`7, ${ids}`, random.pick(settings)]
    const said = (text: string) => unit(() => query(text))
    const before = [said(`set ${chosen}`), said(`select pg_advisory_lock(${lock})::text`)]
    const after = [unit((sql) => sql.state()), said(`select pg_advisory_unlock(${lock})`), said("reset all")]
    return { on: "held", units: [...before, ...units, ...after] }
  }

  const job = (isOnly: boolean, drops: boolean): Job => {
    // The drivers' streams may hang or throw when their connection drops, and pg's do not stop its timer.
    const hasStreams = !drops && queryTimeout === 0
    const held = { isAlone: true, hasStreams, isOnly }
    // postgres.js crashes on a reserved connection that has closed, and opens a new one in the middle of a plain BEGIN.
    const mayHold = !(isPostgresJs && drops)
    const free = {
      isAlone: driver === "client" || (isPostgresJs && isOnly && size === 1 && !drops),
      hasStreams,
      isOnly
    }
    const inSession = () =>
      unit((sql) => (driver !== "effect" && random.chance(0.4) ? sql.transaction(held) : sql.statement(held)))
    const mayBeginOnPool = driver === "pool" && setUp === "own" && isOnly && !drops && !hasTimeouts(setting)
    return random.weighted<() => Job>([
      [5, () => onPool(unit((sql) => sql.statement(free)))],
      [4, () => ({ on: driver === "pool" ? "held" : "pool", units: [unit((sql) => sql.transaction(free))] })],
      [mayHold ? 2 : 0, () => session(times(1, 3, inSession))],
      [mayBeginOnPool ? 4 : 0, () => onPool(unit((sql) => sql.plainTransaction()))],
      [isPostgresJs && isOnly && hasStreams ? 5 : 0, () => onPool(unit((sql) => sql.copy()))]
    ])()
  }

  const dropsApplication = (trouble: Trouble | undefined) =>
    trouble !== undefined && trouble.does !== "stall" && (trouble.of === "application" || trouble.of === "both")

  const callers = (trouble?: Trouble) => {
    const count = driver === "client" || random.chance(0.35) ? 1 : random.int(2, size + 2)
    return times(count, count, () => times(2, count === 1 ? 8 : 4, () => job(count === 1, dropsApplication(trouble))))
  }

  const trouble = (mayDrop: boolean): Trouble => {
    const of = setUp === "own" ? random.pick(["application", "layer", "layer", "both"] as const) : "both"
    // postgres.js gives the server's last words to a later query. PgBouncer hides which backend a connection has.
    const end = isPostgresJs || hasPgBouncer || random.chance(0.5) ? "drop" : "terminate"
    const does = (mayDrop || of === "layer") && random.chance(0.55) ? end : "stall"
    // The longest stall outlasts the five seconds that the layer waits for an answer.
    const millis = random.weighted([
      [queryTimeout > 0 ? 0 : 4, 100],
      [3, 1300],
      [1, 5500]
    ])
    return { of, does, millis: does === "stall" ? millis : 0 }
  }

  const trap = (trouble: Trouble): Trap => ({
    kind: "trap",
    trouble,
    word: trouble.of === "cache" ? "" : random.pick(["", "ghostdb", "begin", "commit"]),
    skip: random.pick([0, 0, 1, 1, 2, 5]),
    arrives: random.chance(0.5),
    isAwaited: false
  })

  /** A trap for a request of the layer. It sends a transaction at least with each check of its triggers. */
  const ambush = (trouble: Trouble, word: string): Trap => ({
    ...trap(trouble),
    word,
    skip: word ? 1 : 0,
    isAwaited: true
  })

  const outage = (trouble: Trouble | undefined, writers = size): Outage => {
    const writer = () => {
      const isPlain = random.chance(0.4)
      const write = unit((sql) =>
        isPlain ? sql.confirmed() : { kind: "transaction", steps: [sql.confirmed()], commits: true }
      )
      const mayHold = isPlain || driver !== "effect"
      // Without the hook, a job of one write has given its connection back before the drop. A session has not.
      const mayGoOn = mayHold && !(isPostgresJs && dropsApplication(trouble))
      const job = random.weighted<() => Job>([
        [driver !== "pool" || isPlain ? 1 : 0, () => onPool(write)],
        [mayHold ? 2 : 0, () => ({ on: "unheard", units: [write] })],
        [mayGoOn ? 1 : 0, () => session([write], sessionSettings.slice(0, -1))]
      ])()
      return { job, write: write.id }
    }
    // The readers of a Client would see the settings of a writer's session.
    const alone = () => {
      const { job, write } = writer()
      return { job: { ...job, units: job.units.filter(({ id }) => id === write) }, write }
    }
    return {
      kind: "outage",
      cause: random.chance(0.75) ? "the cache hangs" : "the cache dies",
      writers: driver === "client" ? [alone()] : times(writers, writers + 1, writer),
      trouble,
      readers: times(1, 3, () => onPool(unit((sql) => sql.read())))
    }
  }

  const phase = (mayDrop: boolean): Phase => {
    const under = (fault: Trap): Phase => ({ fault, callers: callers(fault.trouble) })
    const during = (fault: Outage): Phase => ({
      fault,
      callers:
        driver === "client" || random.chance(0.6)
          ? []
          : times(1, 2, () => [job(false, dropsApplication(fault.trouble))])
    })
    const ofLayer = (): Trouble => ({ ...trouble(mayDrop), ...(setUp === "own" && { of: "layer" }) })
    return random.weighted<() => Phase>([
      [2, () => ({ callers: callers() })],
      [4, () => under(trap(trouble(mayDrop)))],
      [1, () => under(trap({ of: "cache", does: random.pick(["stall", "drop"] as const), millis: 700 }))],
      [1, () => under(ambush(ofLayer(), ""))],
      [queryTimeout > 0 ? 3 : 0.5, () => ({ fault: ambush(ofLayer(), "isolation level"), callers: [] })],
      [2, () => during(outage(undefined))],
      [2, () => during(outage(trouble(mayDrop)))]
    ])()
  }

  const ending = (): Phase => ({
    callers: [[onPool(unit((sql) => ({ kind: "end", query: sql.write() })))]],
    ...(random.chance(0.6) && {
      fault: ambush({ of: setUp === "own" ? "layer" : "both", does: "stall", millis: 100 }, "")
    })
  })

  // Nothing replaces the connection of a Client.
  const phases = [...times(3, 4, () => phase(driver !== "client")), { callers: callers() }]
  const last = driver !== "effect" && random.chance(0.5) ? ending() : phase(true)
  if (setUp === "own" && driver !== "client" && random.chance(0.4)) {
    // A writer waits five seconds for such a layer, so it takes this many to starve the callers for over a minute.
    const fault: Outage = { ...outage(undefined, 30 * size), cause: "the layer gets no connection" }
    phases.splice(-1, 0, { fault, callers: [] })
  }
  return { seed, setting, phases: [...phases, last] }
}

/** Whether any call of the program may time out, as it can on a busy machine without a fault. */
export const hasTimeouts = ({ connectTimeout, queryTimeout }: Setting): boolean => connectTimeout + queryTimeout > 0
