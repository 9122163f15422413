/**
 * Draws the program of a seed. It is a series of episodes, in each of which entries are read, their rows change, and
 * they are read again: at once, and when the invalidation is due at the latest.
 */
import * as Random from "../../simulation/Random.ts"
import { type Draw, flag, maybe, several } from "../generate/draws.ts"
import type { Choices } from "../generate/setting.ts"
import { namespaces, recoveryTime } from "../Program.ts"
import {
  type Action,
  briefTtl,
  type Call,
  counters,
  keys,
  type ProcessPlan,
  type Program,
  type Read,
  type ReloadPlan,
  type Source,
  type Statement,
  type Step,
  type StorePlan,
  sourcesOf,
  type Table,
  type Transaction,
  type Trouble,
  tables,
  teams,
  usualPollInterval
} from "./Program.ts"

const source = (random: Draw, shareOfRules: number): Source => ({
  table: random.pick(tables),
  ...maybe(random, 0.8, () => ({ by: random.pick(["id", "id", "org", "org", "team", "list", "id and org"] as const) })),
  ...maybe(random, shareOfRules, () => ({ rule: random.pick(["keys", "keys", "tags"] as const) }))
})

const storePlan = (random: Draw, shareOfRules: number, isLast: boolean): StorePlan => ({
  sources: several(random.pick([1, 1, 2, 2, 3]), () => source(random, shareOfRules)),
  ...flag(random, isLast ? 0 : 0.5, "hasPart"),
  ...flag(random, 0.3, "declaresEach"),
  ...flag(random, 0.2, "hasAbsences"),
  ...flag(random, 0.15, "lock")
})

/** Polls take most of a run's time, so the default interval is the rarest. */
const processPlan = (random: Draw, stores: ReadonlyArray<StorePlan>): ProcessPlan => ({
  ...maybe(random, 0.85, () => ({ pollInterval: random.pick([1000, 1000, 3_600_000]) })),
  ...maybe(random, 0.25, () => ({ lacks: random.pick(stores).sources[0]!.table })),
  ...maybe(random, 0.2, () => ({ near: flag(random, 0.5, "listens") })),
  ...flag(random, 0.1, "isEarlier"),
  ...flag(random, 0.15, "lacksSingleWrites"),
  ...flag(random, 0.2, "failOpen")
})

const ignoring = (random: Draw): ProcessPlan =>
  maybe(random, 0.75, () => ({
    ignoredColumns: random.pick([[], ["views"], ["tries"], counters, counters, counters] as const)
  }))

/** Lets an update change a counter too, and in this share of the cases leaves the stamp as it is. */
const bookkeeping = (random: Draw, share: number) => ({
  ...maybe(random, 0.6, () => ({ increments: random.pick(counters) })),
  ...flag(random, share, "keepsStamp")
})

/** So long after a commit, a process that polls each second has polled, or has checked the triggers. */
const [polled, checked] = [1400, 5400]

/** Draws one episode about a key of a store, from a time on. */
class Episode {
  private readonly random: Draw
  now: number
  readonly steps: Array<Step> = []
  readonly troubles: Array<Trouble> = []
  private readonly subject: Read
  private readonly table: Table
  /** The tables that the subject does not read. */
  private readonly unread: ReadonlyArray<Table>
  private readonly stores: ReadonlyArray<number>
  private readonly processes: ReadonlyArray<number>
  /** The processes that have a pool behind `Outbox.driver`. */
  private readonly hooked: ReadonlyArray<number>
  /** The processes that have a consistent near cache. */
  private readonly consistent: ReadonlyArray<number>
  private readonly updates: Draw

  constructor(random: Draw, setting: Program, now: number) {
    this.random = random
    this.now = now
    const store = random.int(0, setting.stores.length - 1)
    const namespace = maybe(random, 0.4, () => ({ namespace: random.pick(namespaces) }))
    this.subject = { do: "read", store, keys: [random.pick(keys)], ...namespace }
    const read = sourcesOf(setting, store).map(({ table }) => table)
    const lacking = read.filter((table) => setting.processes.some(({ lacks }) => lacks === table))
    this.table = random.pick([...read, ...lacking, ...lacking])
    this.unread = tables.filter((table) => !read.includes(table))
    this.stores = [...setting.stores.keys()]
    this.processes = [...setting.processes.keys()]
    this.hooked = this.processes.filter((at) => setting.processes[at]!.hasDriver)
    this.consistent = this.processes.filter((at) => setting.processes[at]!.near?.consistent)
    this.updates = Random.make(setting.seed, `updates from ${now}`)
  }

  private step(after: number, ...actions: ReadonlyArray<Action>): void {
    this.now += after
    this.steps.push({ at: this.now, actions })
  }

  private by<A extends object>(action: A): A & { readonly process: number } {
    return { process: this.random.pick(this.processes), ...action }
  }

  /** Reads the subject in each process. The first also reads the other keys, which show a needless invalidation. */
  private reads(): Array<Action> {
    const first = this.random.pick(this.processes)
    return this.processes.map((at) => ({
      process: (first + at) % this.processes.length,
      ...this.subject,
      ...(at === 0 && { keys }),
      ...flag(this.random, 0.2, "isBatch")
    }))
  }

  private readsOfAllStores(): Array<Action> {
    return this.stores.map((store) => this.by({ ...this.subject, store }))
  }

  /** A statement that mostly changes what the subject has read. */
  private statement(): Statement {
    const { random, subject } = this
    const table = random.chance(0.75) ? this.table : random.pick(tables)
    const id = random.chance(0.7) ? subject.keys[0]! : random.pick(keys)
    const org = random.pick([...keys, ...keys, null])
    const set = {
      ...maybe(random, 0.4, () => ({ org })),
      ...maybe(random, 0.4, () => ({ team: random.chance(0.5) ? (subject.namespace ?? null) : random.pick(teams) })),
      ...maybe(random, 0.1, () => ({ id: random.pick(keys) }))
    }
    const columns = bookkeeping(this.updates, 0.2)
    return random.weighted<Statement>([
      [8, { do: "put", table, id, set, ...columns }],
      [4, { do: "update", table, id, set, ...columns }],
      [table === "events" ? 4 : 1, { do: "merge", table, id, set: { org }, ...columns }],
      [2, { do: "delete", table, id }],
      [table === "todos" ? 2 : 0, { do: "delete", table: "users", id }],
      [2, { do: "insert", table, id, set }],
      [0.5, { do: "insert", table, id, set, filler: random.pick([250, 1100]) }],
      [0.7, { do: "truncate", table, id }]
    ])
  }

  private transaction(depth = 0, first?: Statement): Transaction {
    const { random } = this
    const call = () =>
      random.weighted<() => Call>([
        [6, () => this.statement()],
        [2, () => this.subject],
        [depth < 2 ? 2 : 0, () => this.transaction(depth + 1)],
        [0.3, () => ({ do: "awaitApplied" })]
      ])()
    return {
      do: "transaction",
      actions: [first ?? this.statement(), ...several(random.int(0, 3), call)],
      ...flag(random, depth === 0 ? 0.2 : 0.5, "rollsBack")
    }
  }

  /** A write of one of the processes or of the other program, which somebody may then wait for. */
  private write(first?: Statement): Array<Action> {
    const { random } = this
    const call = random.chance(0.4)
      ? this.transaction(0, first)
      : { ...(first ?? this.statement()), ...flag(random, 0.15, "isAround") }
    const isOfOther = random.chance(0.25)
    const waits = random.chance(isOfOther ? 0.6 : 0.15) ? [this.by({ do: "awaitApplied" } as const)] : []
    return [isOfOther ? call : this.by(call), ...waits]
  }

  /** Changes of the other program that leave no note. */
  private unnoted(): Array<Action> {
    const { random, subject, table } = this
    const put: Statement = { do: "put", table, id: subject.keys[0]! }
    return random.weighted<Array<Action>>([
      [3, [{ do: "transaction", actions: [{ do: "lose notes", table }, put] }]],
      [2, [{ do: "disable triggers", table }, put, { do: "enable triggers", table }]],
      [table === "events" ? 3 : 0, [{ do: "drop partition", table }]]
    ])
  }

  /** Adds a trouble that begins so long from now, and gives the time until all has recovered. */
  private trouble(is: Trouble["is"], after: number, lasts: number): number {
    this.troubles.push({ is, at: this.now + after, lasts, process: this.random.pick(this.processes) })
    return after + lasts + (lasts < 1000 ? 1000 : recoveryTime)
  }

  private plain(): void {
    for (let left = this.random.int(1, 3); left > 0; left--) this.step(100, ...this.write(), ...this.reads())
    this.step(this.random.pick([400, polled]), ...this.reads())
  }

  /** A slow load, or a reader that does not rest, meets the write. */
  private race(): void {
    const { random, subject } = this
    const isSlow = random.chance(0.5)
    if (isSlow) this.step(100, this.by(this.statement()))
    this.step(100, this.by({ ...subject, ...(isSlow ? { takes: random.pick([20, 80]) } : { times: 25 }) }))
    this.step(random.int(0, 12), ...this.write(), ...this.reads())
    this.step(400, ...this.reads())
  }

  /** A transaction stays open while later ones commit and are applied. */
  private overtaken(): void {
    const long = { ...this.transaction(), takes: this.random.pick([50, 1100]) }
    this.step(
      100,
      this.random.chance(0.7) ? long : this.by(long),
      this.by({ do: "awaitApplied" } as const),
      ...this.reads()
    )
    this.step(25, this.by({ do: "put", table: this.random.pick(tables), id: this.random.pick(keys) } as const))
    this.step(long.takes + 400, ...this.reads())
  }

  /**
   * One process writes while an older transaction is open, at the time of its commit, and after it. A writer waits only
   * for the transactions from its own on, so the older one depends on what these waits share and leave behind.
   */
  private overlapping(): void {
    const { hooked, random, subject, table, unread } = this
    const process = random.pick(hooked.length > 0 && random.chance(0.8) ? hooked : this.processes)
    const id = subject.keys[0]!
    // These writes have other rows, since a statement that meets a lock fails. If they can, they also have other
    // tables, since their invalidation of the subject would hide a missing one.
    const later = () =>
      ({
        process,
        do: "put",
        table: random.pick(unread.length > 0 ? unread : tables),
        id: random.pick(keys.filter((key) => key !== id)),
        ...flag(random, 0.15, "isAround")
      }) as const
    const older: Transaction = { do: "transaction", actions: [{ do: "put", table, id }], until: this.now + 160 }
    if (random.chance(0.6)) this.step(100, { process, ...older }, ...this.reads())
    else this.step(100, older, later(), { process, do: "awaitApplied" }, ...this.reads())
    this.step(20, later(), ...(random.chance(0.25) ? [{ process, do: "awaitApplied" } as const] : []))
    this.step(random.int(36, 38), later())
    for (let left = 5; left > 0; left--) this.step(1, later())
    this.step(400, ...this.reads())
  }

  private troubled(): void {
    const { random } = this
    const is = random.pick(["outage", "outage", "cut", "cut", "pause", "reset"] as const)
    const recovery = this.trouble(is, 100 + random.int(-5, 12), is === "reset" ? 0 : random.pick([50, 600, 600, 2500]))
    this.step(100, ...this.write(), ...this.reads())
    if (random.chance(0.5)) this.step(recovery, this.by({ do: "awaitApplied" } as const), ...this.reads())
    else this.step(recovery + polled, ...this.reads())
  }

  /** A process stops or crashes, perhaps in the middle of a write, and starts again. */
  private restart(): void {
    const { random } = this
    const process = random.pick(this.processes)
    if (random.chance(0.6)) this.step(100, { process, ...(random.chance(0.5) ? this.transaction() : this.statement()) })
    this.step(random.int(2, 12), { process, do: random.pick(["stop", "crash"] as const) })
    this.step(100, ...(random.chance(0.5) ? this.write() : []), { process, do: "start" }, ...this.reads())
    this.step(polled, ...this.reads())
  }

  /** Only a check of the triggers can notice the change, and the cache may be away for the first one. */
  private unnoticed(): void {
    const { random, table } = this
    const recovery = random.chance(0.6) ? this.trouble("outage", 90, checked) : 0
    if (random.chance(0.75)) this.step(100, ...this.unnoted())
    else {
      this.step(100, { do: "disable triggers", table })
      this.step(checked, ...this.reads(), ...this.write(), ...this.reads())
      this.step(300, { do: "enable triggers", table })
    }
    this.step(recovery + checked, ...this.reads())
  }

  /** All processes stop, something may change, and they start again, perhaps while the cache is away. */
  private unwatched(): void {
    const { processes, random } = this
    const changes = random.weighted<() => Array<Action>>([
      [1, () => []],
      [2, () => [this.statement()]],
      [4, () => this.unnoted()],
      [2, () => [{ do: "restore" }]]
    ])()
    if (changes[0]?.do === "restore") this.step(100, this.by(this.statement()), ...this.reads())
    this.step(400, ...processes.map((process) => ({ process, do: "stop" }) as const), ...changes)
    const recovery = random.chance(0.3) ? this.trouble("outage", 590, 600) : 0
    this.step(600, ...processes.map((process) => ({ process, do: "start" }) as const), ...this.reads())
    this.step(recovery > 0 ? recovery + checked : 400, ...this.reads())
  }

  /** A driver's own transaction writes and reads the cached subject, and may roll that back. */
  untracked(setting: Program, process: number): this {
    const { random, subject, table } = this
    // The previous release caches the rolled-back rows of a rule.
    if (setting.processes[process]?.isReleased && sourcesOf(setting, subject.store).some(({ rule }) => rule))
      return this
    const put: Statement = { do: "put", table, id: subject.keys[0]! }
    const inner: Transaction = { do: "transaction", actions: [put, subject], ...flag(random, 0.7, "rollsBack") }
    const outer: Transaction = random.chance(0.5) ? inner : { do: "transaction", actions: [inner] }
    this.step(400, { process, ...put }, { process, ...outer, isUntracked: true })
    this.step(400, { process, ...subject }, { process, ...outer, isUntracked: true })
    this.step(400, ...this.reads())
    return this
  }

  /** The rules for a part and for the value that is made of it are applied slowly, while others read that value. */
  ordered(store: number, source: Source): this {
    const { processes, random } = this
    const [id, process] = [this.subject.keys[0]!, random.pick(processes)]
    const subject = { ...this.subject, store }
    const put = {
      process,
      do: "put",
      table: source.table,
      id,
      set: { org: id, team: subject.namespace ?? null }
    } as const
    this.step(400, { ...put, table: "users" }, put, this.by(subject))
    this.troubles.push({ is: "lag", at: this.now + 399, lasts: 400, process })
    this.step(400, put, { process, do: "awaitApplied" })
    for (const other of processes) if (other !== process) this.step(0, { process: other, ...subject, times: 60 })
    this.step(polled, this.by(subject))
    return this
  }

  /** The database restarts, and the processes notice that one after the other. */
  restarted(): this {
    this.step(polled, ...this.reads())
    this.step(400, { do: "restart" })
    for (const process of this.processes) {
      this.step(100, { process, do: "awaitApplied" })
      this.step(700, ...this.reads())
    }
    this.step(checked, ...this.reads())
    return this
  }

  /** A process starts slowly, and reads in turn with the others meanwhile. */
  slowStart(): this {
    const process = this.random.pick(this.processes)
    this.step(polled, { process, do: "stop" })
    this.step(polled, ...this.reads())
    this.troubles.push({ is: "backlog", at: this.now + 399, lasts: 2500, process })
    this.step(400, { process, do: "start" }, ...this.reads(), ...this.reads())
    if (this.random.chance(0.5)) this.step(1500, ...this.write(), ...this.reads())
    this.step(2600, ...this.reads())
    return this
  }

  /** Updates that may be ignored meet stored values. Then a process repeats what the other program has just written. */
  ignorable(): this {
    const { random, subject, table } = this
    const id = subject.keys[0]!
    const wait = this.by({ do: "awaitApplied" } as const)
    this.step(400, { do: "put", table, id, set: { org: id } }, wait)
    for (let left = 3; left > 0; left--) {
      const update: Statement = {
        do: random.pick(["update", "put", "merge"] as const),
        table,
        id,
        ...bookkeeping(random, 0.8)
      }
      this.step(600, ...this.readsOfAllStores(), ...this.write(update), wait, ...this.readsOfAllStores())
    }
    const update: Statement = { do: "update", table, id, set: { team: random.pick(teams) } }
    this.step(400, ...this.reads(), update, ...this.write({ ...update, keepsStamp: true }), ...this.reads())
    return this
  }

  /** One commit changes all tables, whose invalidations may share their round trips. */
  allTables(): this {
    const id = this.subject.keys[0]!
    const actions = tables.map((table): Statement => ({ do: "put", table, id }))
    const reads = this.readsOfAllStores()
    this.step(400, ...reads, this.by({ do: "transaction", actions } as const))
    this.step(600, ...reads)
    return this
  }

  /**
   * More writers than a layer has queries begin at about the same time, most of them in one process. Each has a row of
   * its own, and reads its key as soon as it has returned. Late replies of the cache keep the earlier runs open.
   */
  crowded(): this {
    const { processes, random, subject } = this
    const process = random.pick(processes)
    for (let rounds = 3; rounds > 0; rounds--) {
      this.step(600, ...this.reads())
      this.now += 200
      if (rounds === 1 && random.chance(0.5)) this.troubles.push({ is: "lag", at: this.now - 1, lasts: 400, process })
      const rows = tables.flatMap((table) => keys.map((id) => ({ table, id })))
      const spread = random.pick([0, 1, 3])
      for (let writers = random.int(5, rows.length); writers > 0; writers--) {
        const row = rows.splice(random.int(0, rows.length - 1), 1)[0]!
        const put: Statement = { do: "put", ...row }
        const write = random.weighted<ReadonlyArray<Action>>([
          [6, [{ process, ...put }]],
          [2, [{ process, do: "transaction", actions: [put] }]],
          [1, [{ process, ...put, isAround: true }]],
          [1, [put, { process, do: "awaitApplied" }]],
          [2, [this.by(put)]]
        ])
        this.step(random.int(0, spread), ...write, this.by({ ...subject, keys: [row.id] }))
      }
    }
    this.step(polled, ...this.reads())
    return this
  }

  /** Transactions queue up for the pool of an SQL client, so that a layer with stuck notes reserves ahead. */
  private congested(): void {
    const process = this.random.pick(this.processes)
    if (this.hooked.includes(process)) return
    const slow = { process, do: "transaction", actions: [], takes: 200 } as const
    for (let callers = 16; callers > 0; callers--) this.step(10, slow, slow, slow)
    this.step(500, { process, ...this.statement() }, ...this.reads())
  }

  /** Redis refuses writes. All keys of all stores are read, since only the written tables may miss, and only meanwhile. */
  refused(): this {
    const everything = () => this.readsOfAllStores().map((read) => ({ ...read, keys }))
    this.step(400, this.by({ do: "awaitApplied" } as const))
    this.step(800, ...everything(), ...this.reads())
    const recovered = this.now + this.trouble("refusal", 400, 6000)
    this.step(500, ...everything(), ...this.write(), ...this.reads())
    this.step(4500, ...this.reads(), ...everything(), ...(this.random.chance(0.5) ? this.write() : []), ...this.reads())
    this.congested()
    this.step(recovered - this.now, this.by({ do: "awaitApplied" } as const))
    this.step(800, ...everything(), ...this.reads())
    return this
  }

  /** Redis crashes, and loads a snapshot from before a write. The processes have restarted since, so none repairs that. */
  rewound(): this {
    const { processes, random } = this
    this.step(400, ...this.reads())
    const snapshotAt = this.now + 300
    const deploy = (["stop", "start"] as const).flatMap((how) => processes.map((process) => ({ process, do: how })))
    this.step(400, ...this.write(), this.by({ do: "awaitApplied" } as const), ...deploy)
    this.troubles.push({ is: "outage", at: this.now + polled, lasts: 50, process: 0, snapshotAt })
    this.step(polled + random.int(0, 300), ...this.reads())
    this.step(polled, ...this.reads(), ...this.reads())
    return this
  }

  /** A statement that gives the subject's key a row, or a new stamp. */
  private put(): Statement {
    return { do: "put", table: this.table, id: this.subject.keys[0]! }
  }

  /** Callers come to a slow load before and after a write, whose report may be late. */
  private joined(): void {
    const { random, subject } = this
    const read = { process: random.pick(this.consistent), ...subject }
    this.step(100, this.by(this.put()))
    if (random.chance(0.4))
      this.troubles.push({ is: "stall", at: this.now + 100, lasts: 300, process: read.process, delay: 20 })
    this.step(100, { ...read, takes: random.pick([40, 80, 120]) })
    this.step(random.int(0, 30), read)
    this.step(random.int(5, 30), ...this.write(this.put()), read, ...this.reads())
    this.step(600, ...this.reads())
  }

  /** A process reads after a write of which its channel tells it late, or never. */
  private stalled(): void {
    const { random, subject } = this
    const [process, lasts] = [random.pick(this.consistent), random.pick([200, 200, 1500])]
    const delay = maybe(random, 0.6, () => ({ delay: 20 }))
    this.step(100, ...this.reads())
    this.troubles.push({ is: "stall", at: this.now + 99, lasts, process, ...delay })
    this.step(100, ...this.write(this.put()), { process, ...subject }, ...this.reads())
    this.step(lasts + 200, ...this.reads())
  }

  /** A flush follows a change without a note. After an earlier flush, Redis may have no tag of a local value to report. */
  private flushed(): void {
    const flush = () => this.by({ do: "flush" } as const)
    if (this.random.chance(0.7)) this.step(100, flush(), ...this.reads())
    this.step(100, ...this.reads(), ...this.unnoted(), flush(), ...this.reads())
    this.step(400, ...this.reads())
  }

  /** An entry is stored under a wrong declaration, and its rows change before the corrected query reads it. */
  private corrected(): void {
    const misdeclared = this.by({ ...this.subject, isMisdeclared: true } as const)
    this.step(400, this.by(this.put()), misdeclared, ...this.write(this.put()), ...this.reads())
    this.step(400, ...this.reads())
  }

  /**
   * A node stops and returns. A process that starts just then writes to it, while the first still takes it for dead.
   * That one reads only this store, since a read of a shared entry could tell it of the return.
   */
  failedOver(store: number, table: Table): this {
    const [process, lasts] = [this.processes.at(-1)!, 1200]
    const read = { process: 0, do: "read", store, keys } as const
    const change = keys.flatMap((id) => [read, { process, do: "put", table, id } as const, read])
    this.now += polled
    this.troubles.push({ is: "failover", at: this.now, lasts, process, node: this.random.int(0, 2) })
    this.step(lasts / 2, ...change)
    this.step(lasts / 2 + 1, { do: "stop", process }, { do: "start", process }, ...change)
    this.step(polled, ...change)
    return this
  }

  /** A page of a query's values becomes stale, and is visited while its reloads overlap or fail, and its rows change. */
  stalePage(store: number, table: Table): this {
    const { random } = this
    const page = { ...this.subject, store, keys }
    const visit = (more?: Partial<Read>) => this.processes.map((process) => ({ process, ...page, ...more }))
    const [first, shareOfFailures] = [random.pick(this.processes), random.pick([0.3, 0.9])]
    this.step(400, this.by({ do: "flush" }))
    this.step(100, ...visit({ isBrief: true }))
    this.now += briefTtl + 100
    for (const _ of several(random.int(2, 4), () => 0)) {
      const meetsWrite = random.chance(0.3)
      const read: Action = {
        process: random.chance(0.7) ? first : random.pick(this.processes),
        ...page,
        ...maybe(random, 0.5, () => ({ keys: [random.pick(keys)] })),
        ...flag(random, 0.3, "isBrief"),
        ...maybe(random, shareOfFailures, () => ({ failure: random.pick(["Gone", "Gone", "Down"] as const) })),
        takes: meetsWrite ? 80 : random.pick([1, 80])
      }
      this.step(random.pick([10, 300, 300]), read, ...(random.chance(0.3) ? [read] : []))
      if (meetsWrite)
        this.step(random.int(0, 60), ...this.write({ do: "put", table, id: random.pick(keys) }), ...visit())
    }
    for (const after of [300, 300]) this.step(after, ...visit())
    return this
  }

  /** An episode of a program with queries. The second reads show whether the first have stored their values. */
  drawForQueries(): this {
    this.step(400, ...this.readsOfAllStores(), ...this.reads())
    this.step(400, ...this.reads())
    this.random
      .weighted([
        [6, this.draw],
        [3, this.joined],
        [2, this.stalled],
        [1.5, this.flushed],
        [1.5, this.corrected],
        [1, this.troubled]
      ])
      .call(this)
    return this
  }

  draw(): this {
    this.step(400, ...this.reads())
    this.random
      .weighted([
        [6, this.plain],
        [4, this.race],
        [2, this.overtaken],
        [this.hooked.length > 0 ? 8 : 3, this.overlapping],
        [3, this.troubled],
        [2, this.restart],
        [1.5, this.unnoticed],
        [2, this.unwatched]
      ])
      .call(this)
    return this
  }
}

/** A program gets no further episode once it has so many, or so many polls. */
const most = { episodes: 8, polls: 80 }

/** From this seed on, programs also have crowds of writers, layers with their own SQL client, and a release's code. */
export const firstCrowdedSeed = 1_000_001

/** Gives most layers on Effect SQL a client of their own, and chooses the processes that run the release. */
const deployed = ({ processes, seed }: Program, released: Choices["released"]): ReadonlyArray<ProcessPlan> => {
  const random = Random.make(seed, "deploys")
  const isLater = seed >= firstCrowdedSeed
  const isMixed = random.chance(0.5) && isLater && processes.length > 1 && released === "some"
  return processes.map((plan, at) => ({
    ...plan,
    ...maybe(random, isLater && !plan.hasDriver ? 0.75 : 0, () => ({
      ownClient: flag(random, 0.2, "hasOtherAddress")
    })),
    ...((released === "all" || (isMixed && at === 1)) && { isReleased: true })
  }))
}

/** The seeds whose programs have queries. The range has an end, since the seeds that go by the date lie above it. */
export const seedsOfQueries = { first: 2_000_001, last: 3_000_000 }

/** From this one of them on, most queries have stale values. */
export const firstStaleSeed = 2_500_001

const reloadPlan = (random: Draw): ReloadPlan => ({
  ...maybe(random, 0.75, () => ({ maxReloads: random.pick([1, 1, 2]) })),
  ...flag(random, 0.7, "replacesStale"),
  ...maybe(random, 0.5, () => ({ failureTtl: random.pick([500, 3_600_000]) }))
})

const queryPlan = (random: Draw, isLast: boolean, mayBeStale: boolean): StorePlan => {
  const isLocal = random.chance(0.65)
  return {
    sources: several(random.pick([1, 1, 2, 2, 3]), () => source(random, 0)),
    ...flag(random, isLast ? 0 : 0.4, "hasPart"),
    ...flag(random, isLocal ? 0 : 0.2, "lock"),
    query: {
      ...(isLocal && { isLocal }),
      ...maybe(random, 0.5, () => ({ declaresRest: random.pick(["before", "after"] as const) })),
      ...(mayBeStale && maybe(random, 0.9, () => ({ reloads: reloadPlan(random) })))
    }
  }
}

/** A short program, most of whose stores are queries. Its first process has a consistent near cache. */
const withQueries = (seed: number, server: Program["server"], released: Choices["released"]): Program => {
  const random = Random.make(seed, "queries")
  const stores = several(3, (at) =>
    random.chance(0.8) ? queryPlan(random, at === 2, seed >= firstStaleSeed) : storePlan(random, 0, at === 2)
  )
  const plans = several(
    random.pick([1, 2, 2, 2, 3]),
    (at): ProcessPlan => ({
      ...(random.chance(0.4) && processPlan(random, stores)),
      pollInterval: 1000,
      ...maybe(random, at === 0 ? 1 : 0.7, () => ({
        near: { listens: true, consistent: true, ...flag(random, 0.5, "shareValues") } as const
      })),
      ...flag(random, 0.45, "hasDriver"),
      ...flag(random, 0.6, "hasOwnPool")
    })
  )
  const setting: Program = { seed, server, stores, processes: plans, steps: [], troubles: [] }
  const processes = deployed(setting, released === "some" && random.chance(0.6) ? "none" : released)
  const episodes: Array<Episode> = []
  const end = () => episodes.at(-1)?.now ?? 0
  const next = () => new Episode(random, setting, end())
  const stale = stores.flatMap(({ query, sources }, at) => (query?.reloads ? [[at, sources[0]!.table] as const] : []))
  while (end() < 6000) {
    if (stale.length > 0) episodes.push(next().stalePage(...random.pick(stale)))
    episodes.push(next().drawForQueries())
  }
  for (const [at, { hasDriver }] of processes.entries()) if (hasDriver) episodes.push(next().untracked(setting, at))
  const ofRedis = server.kind === "redis" ? (["refused", "rewound"] as const) : []
  if (random.chance(0.2)) episodes.push(next()[random.pick(["restarted", "slowStart", ...ofRedis] as const)]())
  // On several nodes, other troubles would let processes disagree on which nodes they can reach (V18).
  const isUntroubled = episodes.every(({ troubles }) => troubles.every(({ is }) => is === "stall"))
  const local = stores.findIndex(({ hasPart, query }) => query?.isLocal && !hasPart)
  const isCluster = server.kind === "nodes" && processes.length > 1 && isUntroubled && local >= 0
  if (isCluster) episodes.push(next().failedOver(local, stores[local]!.sources[0]!.table))
  return {
    ...setting,
    ...(isCluster && { server: { ...server, isCluster } }),
    processes,
    ...maybe(random, 0.1, () => ({ secondCache: { at: 400 } })),
    steps: episodes.flatMap(({ steps }) => steps),
    troubles: episodes.flatMap(({ troubles }) => troubles)
  }
}

export const generate = (
  seed: number,
  servers: ReadonlyArray<Program["server"]["kind"]>,
  released: Choices["released"]
): Program => {
  const server = { kind: Random.make(seed, "server").pick(servers) }
  if (seedsOfQueries.first <= seed && seed <= seedsOfQueries.last) return withQueries(seed, server, released)
  const random = Random.make(seed, "outbox")
  const shareOfRules = random.pick([0, 0, 0.3, 0.8])
  const stores = several(3, (at) => storePlan(random, shareOfRules, at === 2))
  const kinds = Random.make(seed, "kinds")
  const drivers = Random.make(seed, "drivers")
  const pools = Random.make(seed, "pools")
  const lists = Random.make(seed, "lists")
  const usualList = ignoring(lists)
  const shareOfSecrets = kinds.pick([0, 0.5, 0.5, 1])
  const setting: Program = {
    seed,
    server,
    stores,
    processes: [
      ...several(random.pick([1, 2, 2, 2, 3]), () => ({
        ...processPlan(random, stores),
        ...(lists.chance(0.8) ? usualList : ignoring(lists)),
        ...flag(kinds, shareOfSecrets, "hasSecret"),
        ...flag(drivers, 0.45, "hasDriver"),
        ...flag(pools, 0.6, "hasOwnPool")
      })),
      ...(seed % 10 === 0
        ? [{ pollInterval: 1000, isNeighbour: true, ...flag(random, 0.4, "namesSchema") } as const]
        : [])
    ],
    steps: [],
    troubles: []
  }
  const episodes: Array<Episode> = []
  const pollRate = setting.processes.reduce((sum, { pollInterval = usualPollInterval }) => sum + 1 / pollInterval, 0)
  for (let now = 0; episodes.length < most.episodes && now * pollRate < most.polls; now = episodes.at(-1)!.now)
    episodes.push(new Episode(random, setting, now).draw())
  for (const [at, { sources }] of stores.entries()) {
    const ruled = sourcesOf(setting, at)
      .slice(sources.length)
      .find(({ rule }) => rule === "keys")
    if (ruled) episodes.push(new Episode(random, setting, episodes.at(-1)!.now).ordered(at, ruled))
  }
  const events = Random.make(seed, "events")
  for (const event of setting.processes.length > 1 ? (["restarted", "slowStart"] as const) : []) {
    if (events.chance(0.3)) episodes.push(new Episode(events, setting, episodes.at(-1)!.now)[event]())
  }
  const writes = Random.make(seed, "writes")
  for (const kind of ["allTables", "ignorable"] as const)
    episodes.push(new Episode(writes, setting, episodes.at(-1)!.now)[kind]())
  if (seed >= firstCrowdedSeed) episodes.push(new Episode(writes, setting, episodes.at(-1)!.now).crowded())
  const steps = episodes.flatMap(({ steps }) => steps)
  if (writes.chance(0.3))
    steps.push({ at: writes.pick(steps).at + writes.int(0, 8), actions: [{ do: "drop query function" }] })
  const incidents = Random.make(seed, "incidents")
  for (const kind of setting.server.kind === "redis" ? (["refused", "rewound"] as const) : []) {
    if (!incidents.chance(0.6)) continue
    const episode = new Episode(incidents, setting, episodes.at(-1)!.now)[kind]()
    episodes.push(episode)
    steps.push(...episode.steps)
  }
  const [processes, caches] = [deployed(setting, released), Random.make(seed, "caches")]
  for (const [at, { hasDriver }] of processes.entries()) {
    if (!hasDriver) continue
    episodes.push(new Episode(incidents, setting, episodes.at(-1)!.now).untracked(setting, at))
    steps.push(...episodes.at(-1)!.steps)
  }
  return {
    ...setting,
    processes,
    ...maybe(caches, 0.35, () => ({
      secondCache: { at: caches.pick(caches.chance(0.5) ? steps : steps.slice(0, 1)).at, ...flag(caches, 0.3, "isOff") }
    })),
    ...flag(events, 0.25, "trustsRestarts"),
    steps,
    troubles: episodes.flatMap(({ troubles }) => troubles)
  }
}
