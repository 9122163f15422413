/** Plays stories in which two clients lose and regain nodes, and judges what they read. */
import { expect, it } from "@effect/vitest"
import { Clock, Deferred, Duration, Effect, Fiber, Option, References, Result, Schedule, Schema } from "effect"
import { CacheNode, Client, GhostDB, Ring } from "effect-ghostdb"
import * as Clocks from "../../support/Clocks.ts"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"

const clients = ["A", "B"] as const
type Who = (typeof clients)[number]

/** The written keys belong to `a`. Their fallback node is `b`, and after that `c`. */
const names = ["a", "b", "c"] as const
type Name = (typeof names)[number]

type Event = `${Who} ${"loses" | "regains"} ${Name}` | `${Name} ${"stops" | "starts" | "starts empty"}`
export type Story = ReadonlyArray<Event>

/** Every order of the events in which each of the given stories keeps its own order. */
const interleavings = (...stories: ReadonlyArray<Story>): ReadonlyArray<Story> =>
  stories.every((story) => story.length === 0)
    ? [[]]
    : stories.flatMap(([first, ...rest], at) =>
        first === undefined
          ? []
          : interleavings(...stories.map((story, other) => (other === at ? rest : story))).map((end) => [first, ...end])
      )

/** The orders in which A is the first to lose the node. In the others, the clients only swap their names. */
export const orders = interleavings(["A loses a", "A regains a"], ["B loses a", "B regains a"]).filter(
  ([first]) => first === "A loses a"
)

/** Those orders, with further events at every place. */
const ordersWith = (...events: ReadonlyArray<Event>) => orders.flatMap((order) => interleavings(order, events))

/** The stories in which a node restarts, or the fallback node is away too. */
export const troubles = {
  "the node is down for a while": ordersWith("a stops", "a starts"),
  "the node restarts empty": ordersWith("a starts empty"),
  "the fallback node is down for a while": ordersWith("b stops", "b starts"),
  "the fallback node restarts empty": ordersWith("b starts empty"),
  "A loses the fallback node too": ordersWith("A loses b", "A regains b"),
  "B loses the fallback node too": ordersWith("B loses b", "B regains b")
}

const replicas = 10
const ring = Ring.make(names, { replicas })

/** Gives the nth text that has these owners when it follows the prefix. */
const textsOn = (owners: string, prefix = "") => {
  const found: Array<string> = []
  let tried = 0
  return (nth: number): string => {
    while (found.length <= nth) {
      const text = `key:${tried++}`
      if (Ring.owners(ring, prefix + text).join("") === owners) found.push(text)
    }
    return found[nth]!
  }
}
const keyOn = { a: textsOn("abc"), b: textsOn("bac"), c: textsOn("cba") }
const tagOnA = textsOn("abc", "\u0001tag:")

type Call<A> = Effect.Effect<A, unknown, GhostDB>

/** The cached copy of a row. The row's value is a number that grows with each write. */
interface Copy {
  /** Stores the first value, if no read does. */
  readonly fill?: Call<unknown>
  /** Reads the copy. A store loads the row if it has no copy. */
  readonly read: (row: Effect.Effect<number>) => Call<unknown>
  /** Replaces or ends the copy after the row has changed, and says whether that has succeeded. */
  readonly write: (row: number) => Call<boolean>
}

interface Way {
  readonly name: string
  readonly copy: (nth: number) => Copy
  /** Whether a write ends all entries. Each row then needs a world of its own. */
  readonly endsAll?: boolean
}

const store = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: "1 hour", expiry: "exact" })

const plain =
  (write: (key: string, row: number) => Call<boolean>) =>
  (nth: number): Copy => ({
    fill: GhostDB.put(keyOn.a(nth), 0),
    read: () => Effect.map(GhostDB.get(keyOn.a(nth)), Option.getOrUndefined),
    write: (row) => write(keyOn.a(nth), row)
  })

const loaded =
  (write: (key: string, row: number) => Call<boolean>) =>
  (nth: number): Copy => ({
    read: (row) => store.getOrElse(keyOn.a(nth), row),
    write: (row) => write(keyOn.a(nth), row)
  })

const tagged =
  (keyOf: (nth: number) => string) =>
  (nth: number): Copy => ({
    read: (row) => store.getOrElse(keyOf(nth), row, { tags: [tagOnA(nth)] }),
    write: () => done(GhostDB.expireTags([tagOnA(nth)]))
  })

const done = (call: Call<unknown>) => Effect.as(call, true)
const gives = (answer: string, call: Call<string>) => Effect.map(call, (given) => given === answer)
const allDone = (call: Call<ReadonlyMap<string, Result.Result<unknown, unknown>>>) =>
  Effect.map(call, (results) => [...results.values()].every((result) => Result.isSuccess(result)))

/** A batch also has a key of another node, which nobody reads. */
const withOther = (key: string) => [keyOn.b(999), key]

export const waysByKey: ReadonlyArray<Way> = Object.entries({
  "GhostDB.put": plain((key, row) => done(GhostDB.put(key, row))),
  "GhostDB.add": plain((key, row) => gives("STORED", GhostDB.add(key, row))),
  "GhostDB.delete": loaded((key) => done(GhostDB.delete(key))),
  put: loaded((key, row) => done(store.put(key, row))),
  putMany: loaded((key, row) => allDone(store.putMany(withOther(key).map((key) => [key, row] as const)))),
  deleteMany: loaded((key) => allDone(store.deleteMany(withOther(key)))),
  expire: loaded((key) => done(store.expire(key))),
  refresh: loaded((key, row) => done(store.refresh(key, Effect.succeed(row)))),
  "expireTags, with the entry on the same node": tagged(keyOn.a),
  "expireTags, with the entry on the fallback node": tagged(keyOn.b)
}).map(([name, copy]) => ({ name, copy }))

/** The ways whose rows are loaded after a miss. */
export const waysWithLoads = waysByKey.filter(({ copy }) => copy(0).fill === undefined)

/** A flush that misses a node is `ERR_FLUSH`, but leaves that node a hint. */
export const flush: Way = { name: "flush", copy: loaded(() => done(GhostDB.flush)), endsAll: true }

interface Options {
  /** The rows take these ways in turn. */
  readonly ways: ReadonlyArray<Way>
  readonly nodes: 2 | 3
  readonly failover?: "standIn" | "whenDown"
  /**
   * The time between two events, in milliseconds. By default it is so short that a fallback node asks nobody to pass
   * its hints on, which would make up for a handoff that has missed them.
   */
  readonly gap?: number
  /** Whether each row is written while the other client loads it. */
  readonly hasSlowLoads?: boolean
}

const revive = 20

/** A clock that moves only when it is told to. `TestClock` waits for a real timer at each step, which is too slow here. */
const steppedClock = Effect.map(Deferred.make<void>(), (first) => {
  let [now, step] = [0, first]
  const sleepUntil = (end: number): Effect.Effect<void> =>
    Effect.suspend(() => (now >= end ? Effect.void : Effect.andThen(Deferred.await(step), sleepUntil(end))))
  return {
    clock: Clocks.make({
      wall: () => now,
      monotonic: () => BigInt(now) * 1_000_000n,
      sleep: (duration) => Effect.suspend(() => sleepUntil(now + Duration.toMillis(duration)))
    }),
    /** Makes what follows happen later than what has happened. It wakes nobody. */
    tick: () => void now++,
    pass: (millis: number) =>
      Effect.flatMap(Effect.andThen(settle, Deferred.make<void>()), (next) => {
        const last = step
        now += millis
        step = next
        return Effect.andThen(Deferred.succeed(last, undefined), settle)
      })
  }
})

/** Nodes, and clients that each have their own link to each node. */
const world = Effect.fnUntraced(function* ({ failover = "standIn", nodes: count }: Options) {
  const nodes = yield* Effect.all({ a: CacheNode.make(), b: CacheNode.make(), c: CacheNode.make() })
  const down = new Set<string>()
  const lost = { A: new Set<string>(), B: new Set<string>() }
  const client = (who: Who) =>
    Effect.provide(
      Client.make({
        nodes: names.slice(0, count),
        replicas,
        failover,
        retry: Schedule.recurs(0),
        revive: Schedule.spaced(revive),
        metrics: false
      }),
      FakeTransport.layer((node, command, body) => {
        if (lost[who].has(node)) return Effect.fail({ reason: "Unreachable", detail: "" })
        if (down.has(node)) return Effect.fail({ reason: "Refused", detail: "" })
        return nodes[node as Name].handle(command, body)
      })
    )
  const [A, B] = [inProcess(yield* client("A")), inProcess(yield* client("B"))]
  const reaches = (who: Who, node: Name) => !lost[who].has(node) && !down.has(node)
  return {
    as: { A, B },
    happen: (event: Event) =>
      Effect.suspend(() => {
        const [subject, verb, object = ""] = event.split(" ")
        if (subject === "A" || subject === "B") {
          lost[subject][verb === "loses" ? "add" : "delete"](object)
          return Effect.void
        }
        const node = nodes[subject as Name]
        down[verb === "stops" ? "add" : "delete"](subject as Name)
        return verb === "stops" ? node.stop : node.start({ keep: object !== "empty" })
      }),
    isSplit: () => names.some((node) => reaches("A", node) !== reaches("B", node)),
    isWhole: () => down.size + lost.A.size + lost.B.size === 0
  }
})

/** What happens to a row. Gap 0 is before the first event. */
interface Plan {
  /** Who writes the row in a gap, in this order. */
  readonly writers: (gap: number) => ReadonlyArray<Who>
  /** A load that gets the row at the start of one gap, and returns it at the end of another. Until then nobody reads. */
  readonly slow?: { readonly who: Who; readonly from: number; readonly to: number }
}

const once = (who: Who, at: number) => (gap: number) => (gap === at ? [who] : [])

/** A row is written once, by either client between two events, or by both in every gap. */
const plansOf = (story: Story): ReadonlyArray<Plan> => [
  ...story.slice(1).flatMap((_, at) => clients.map((who) => ({ writers: once(who, at + 1) }))),
  { writers: () => ["A", "B"] },
  { writers: () => ["B", "A"] }
]

/** A load of either client spans one or two events, and the other client writes in any of the gaps that it touches. */
const slowPlansOf = (story: Story): ReadonlyArray<Plan> => {
  const gaps = [...story.keys(), story.length]
  const spans = gaps.flatMap((from) => gaps.slice(from + 1, from + 3).map((to) => ({ from, to })))
  return spans.flatMap((span) =>
    gaps.slice(span.from, span.to + 1).flatMap(
      (at): ReadonlyArray<Plan> => [
        { writers: once("A", at), slow: { ...span, who: "B" } },
        { writers: once("B", at), slow: { ...span, who: "A" } }
      ]
    )
  )
}

/** Whether the story allows a node to lose entries that nobody has written: it is emptied, or the hints for it are. */
const mayLose = (story: Story, node: Name) => {
  const before = story.slice(0, Math.max(0, story.indexOf("b starts empty")))
  const isAway =
    before.some((event) => event.endsWith("loses a")) && !clients.every((who) => before.includes(`${who} regains a`))
  return story.includes(`${node} starts empty`) || (node === "a" && isAway)
}

interface Write {
  readonly who: Who
  readonly gap: number
  readonly value: number
}

/**
 * Whether `a` may lack the hint of a write in the gap `now` (V18). The write went to `b`, and the other client's handoff
 * could not cover it. The writer has regained `a` after that handoff, when `b` was out of its reach or had restarted
 * empty. A hint that `b` still has must arrive by the end of the story.
 */
const isHintMissing = (story: Story, { gap, who }: Write, now: number) => {
  const other = who === "A" ? "B" : "A"
  /** The gap that follows an event, or 0 if the story lacks it. */
  const after = (event: Event) => story.indexOf(event) + 1
  const [lost, regained, settled] = [after(`${who} loses a`), after(`${who} regains a`), after(`${other} regains a`)]
  const emptied = after("b starts empty")
  const ended = emptied || after("b stops") || after(`${who} loses b`)
  const resumed = after("b starts") || after(`${who} regains b`)
  const wentToB = lost <= gap && gap < ended
  const isUncovered = settled <= gap || (ended < after(`${other} loses a`) && after(`${who} loses b`) === 0)
  const isLate = settled < regained && ended < regained && regained <= now
  return wentToB && isUncovered && isLate && (emptied > 0 || (regained < resumed && now <= story.length))
}

const playRows = Effect.fnUntraced(function* (
  story: Story,
  options: Options,
  plans: ReadonlyArray<Plan & { readonly way: Way }>,
  time: Effect.Success<typeof steppedClock>
) {
  const { as, happen, isSplit, isWhole } = yield* world(options)
  const isStrict = options.failover === "whenDown"
  const broken: Array<string> = []
  let gap = 0
  const rows = plans.map((plan, nth) => ({
    ...plan,
    ...plan.way.copy(nth),
    /** Lets the slow load end, while there is one. */
    release: undefined as Effect.Effect<unknown, unknown> | undefined,
    value: 0,
    /** The oldest value that each client may still read. */
    least: { A: 0, B: 0 },
    writes: [] as Array<Write>
  }))
  type Row = (typeof rows)[number]
  const report = (row: Row, what: string) => {
    const writes = row.writes.map(({ gap, who }) => `${who} in gap ${gap}`).join(", ")
    return broken.push(`${story.join(", ")} | ${row.way.name} by ${writes} | in gap ${gap}, ${what}`)
  }

  const each = (who: Who, rows: ReadonlyArray<Row>, call: (row: Row) => Call<unknown>) =>
    Effect.suspend(() => {
      if (rows.length === 0) return Effect.void
      time.tick()
      // With `"whenDown"`, a command for a node that is out of reach fails by design.
      const failed = (row: Row, error: unknown) => (isStrict && !isWhole()) || report(row, `${who} fails: ${error}`)
      return as[who](
        Effect.forEach(rows, (row) => Effect.catch(call(row), (e) => Effect.succeed(failed(row, e))), {
          discard: true
        })
      )
    })

  const isReadable = ({ release, slow }: Row) => slow === undefined || (gap >= slow.to && release === undefined)

  const read = (rows: ReadonlyArray<Row>) =>
    Effect.forEach(clients, (who) =>
      each(who, rows.filter(isReadable), (row) =>
        Effect.map(row.read(Effect.succeed(row.value)), (value) => {
          const missed = row.writes.filter((write) => Number(value) < write.value && write.value <= row.least[who])
          if (missed.some((write) => isStrict || !isHintMissing(story, write, gap))) {
            report(row, `${who} reads ${value}, not ${row.least[who]}`)
          }
        })
      )
    )

  const write = (who: Who, rows: ReadonlyArray<Row>) =>
    each(who, rows, (row) =>
      Effect.map(row.write(++row.value), (isDone) => {
        if (!isDone) return
        row.writes.push({ who, gap, value: row.value })
        // Clients that reach different nodes miss each other's writes (V18), but not their own.
        for (const reader of isSplit() && !isStrict ? [who] : clients) row.least[reader] = row.value
      })
    )

  const beginLoad = Effect.fnUntraced(function* (who: Who, row: Row) {
    const [begun, gate] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
    const load = Effect.as(Effect.andThen(Deferred.succeed(begun, undefined), Deferred.await(gate)), row.value)
    const fiber = yield* Effect.forkChild(as[who](row.read(load)))
    yield* Deferred.await(begun)
    row.release = Effect.andThen(Deferred.succeed(gate, undefined), Fiber.join(fiber))
  })

  const playGap = Effect.gen(function* () {
    if (isWhole()) for (const { least } of rows) least.A = least.B = Math.max(least.A, least.B)
    // The reads before a write leave the old value on each node that a client uses.
    yield* read(rows.filter((row) => gap === 0 || row.value > 0 || row.writers(gap).length > 0))
    for (const row of rows) if (row.slow?.from === gap) yield* beginLoad(row.slow.who, row)
    for (const turn of [0, 1]) {
      const due = (who: Who) => rows.filter((row) => row.writers(gap)[turn] === who)
      for (const who of clients) yield* write(who, due(who))
      yield* read(clients.flatMap(due))
    }
    const ending = rows.filter(({ slow }) => slow?.to === gap)
    for (const row of ending) {
      yield* row.release ?? Effect.void
      row.release = undefined
    }
    yield* read(ending)
  })

  // Each node has an entry that nobody writes. Reading it also makes a client notice that the node is away.
  const untouched = names.slice(0, options.nodes).map((node) => ({ node, key: keyOn[node](rows.length) }))
  const readUntouched = (who: Who) =>
    as[who](GhostDB.failOpen(Effect.forEach(untouched, ({ key }) => GhostDB.get(key))))
  // A load on a fallback node is no write, so the owner keeps this entry too, unless a quarantine has hidden it.
  const loadUnwritten = as.B(Effect.suspend(() => store.getOrElse(keyOn.a(rows.length + 1), Effect.succeed(gap))))

  yield* as.A(Effect.forEach(untouched, ({ key }) => GhostDB.put(key, 0)))
  yield* each("A", rows, (row) => row.fill ?? Effect.void)
  for (const event of [undefined, ...story]) {
    if (event !== undefined) {
      time.tick()
      yield* happen(event)
      gap++
      yield* time.pass(options.gap ?? revive)
    }
    yield* Effect.forEach(clients, readUntouched)
    if (options.nodes === 2) yield* loadUnwritten
    yield* playGap
  }

  // All rules hold again five seconds after a disruption (R13).
  gap++
  yield* time.pass(5000)
  yield* Effect.andThen(readUntouched("A"), time.pass(revive))
  yield* read(rows)
  const loading = rows.filter(({ fill }) => fill === undefined)
  yield* each("A", loading, (row) => row.read(Effect.sync(() => report(row, "A loads again"))))
  if (rows.some(({ way }) => way.endsAll)) return broken
  const kept = yield* readUntouched("B")
  const lost = untouched.filter(({ node }, at) => Option.isNone(kept[at]!) && !mayLose(story, node))
  for (const { node } of lost) broken.push(`${story.join(", ")} | ${node} has lost an entry that nobody wrote`)
  if (options.nodes === 2 && !mayLose(story, "a") && (yield* loadUnwritten) !== 0) {
    broken.push(`${story.join(", ")} | a has lost an entry that was only loaded elsewhere`)
  }
  return broken
})

/**
 * Plays a story, and lists the promises that were broken. In each gap between two events, both clients read all rows,
 * write some, and read those again. `turn` says which way the first row takes.
 */
const play = (story: Story, options: Options, turn: number) => {
  const plans = (options.hasSlowLoads ? slowPlansOf : plansOf)(story).map((plan, at) => ({
    ...plan,
    way: options.ways[(turn + at) % options.ways.length]!
  }))
  const worlds = options.ways.some(({ endsAll }) => endsAll) ? plans.map((plan) => [plan]) : [plans]
  return Effect.forEach(worlds, (plans) =>
    Effect.flatMap(steppedClock, (time) =>
      Effect.provideService(Effect.scoped(playRows(story, options, plans, time)), Clock.Clock, time.clock)
    )
  ).pipe(
    Effect.map((broken) => broken.flat()),
    Effect.provideService(References.MinimumLogLevel, "None")
  )
}

/** Adds a test that plays the stories, and expects that no promise is broken. */
export const test = (name: string, stories: ReadonlyArray<Story>, options: Options) =>
  it.effect(name, () =>
    Effect.gen(function* () {
      const broken = yield* Effect.forEach(stories, (story, at) => play(story, options, at))
      expect(broken.flat()).toEqual([])
    })
  )

type Step = "a second passes" | Event | `${Who} reads ${Name}` | `B ${"loads" | "writes"}`

/**
 * Plays steps in which the clients do only what is named, and which end with B cut off from `a`. B then regains `a`.
 * After the `later` steps, it reads an entry that it may have written, and one that nobody has. Both had the value 0.
 */
export const readsOfLateClient = (steps: ReadonlyArray<Step>, later: ReadonlyArray<Step> = []) =>
  Effect.flatMap(steppedClock, (time) =>
    Effect.gen(function* () {
      const { as, happen } = yield* world({ ways: [], nodes: 3 })
      const [written, untouched] = [keyOn.a(0), keyOn.a(1)]
      yield* as.A(Effect.forEach([written, untouched], (key) => GhostDB.put(key, 0)))
      for (const step of [...steps, "B regains a", "B reads a", ...later] as const) {
        const [who, verb, object] = step.split(" ")
        if (step === "a second passes") yield* time.pass(1000)
        else if (verb === "reads") yield* as[who as Who](GhostDB.get(keyOn[object as Name](2)))
        else if (verb === "loads") yield* as.B(store.getOrElse(keyOn.a(3), Effect.succeed(0)))
        else if (verb === "writes") yield* as.B(GhostDB.put(written, 1))
        else yield* happen(step as Event)
        yield* time.pass(revive)
      }
      const read = (key: string) =>
        Effect.map(
          as.B(GhostDB.get(key)),
          Option.getOrElse(() => "miss")
        )
      return { written: yield* read(written), untouched: yield* read(untouched) }
    }).pipe(
      Effect.scoped,
      Effect.provideService(Clock.Clock, time.clock),
      Effect.provideService(References.MinimumLogLevel, "None")
    )
  )
