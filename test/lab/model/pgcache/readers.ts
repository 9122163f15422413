/** The queries of one process, and its callers. */

import { AsyncLocalStorage } from "node:async_hooks"
import { Cause, Context, Data, Effect, Fiber, Latch, Option, Request, Schema, type Scope } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import type pg from "pg"
import * as EnclosingLoads from "../../../../src/cache/tags/EnclosingLoads.ts"
import * as Fibers from "../../../../src/core/runtime/Fibers.ts"
import * as Tracers from "../../../pgcache/read/tracers.ts"
import * as Requests from "../../../support/Requests.ts"
import type { Random } from "../../simulation/Random.ts"
import { allRows, type Fate, type History, type Load, type Process, poison, type Read, Value } from "./History.ts"
import type { Joins } from "./Joins.ts"
import { longestWait, orgs } from "./Program.ts"
import * as Plain from "./plainTransactions.ts"
import * as Times from "./times.ts"
import { items } from "./writers.ts"

type Part = Omit<Value, "load" | "definitions"> & { readonly definitions?: number }
type Place = Pick<Read, "from" | "hasConnection" | "isInner" | "isInTransaction" | "isLost"> & {
  readonly namespace: string
  /** Stands for the connection of the outermost read. Each load reads that service, so it is part of the key. */
  readonly connection?: number
  /** The caller of a personal query. The user 0 has neither a service nor a store. */
  readonly user?: number
}
type Services = PgCache.PgCache | SqlClient.SqlClient

/** The index of the read whose load is running. Its name keeps it out of the keys. */
const calling = Fibers.inherited("effect-ghostdb/test/model/calling", -1)

class Connection extends Context.Service<Connection, { readonly isOpen: () => boolean }>()(
  "test/model/pgcache/Connection"
) {}

/** Runs a read with a connection that closes when the read ends. */
const withConnection = <A, E, R>(read: Effect.Effect<A, E, R>) =>
  Effect.suspend(() => {
    let isOpen = true
    const close = Effect.sync(() => {
      isOpen = false
    })
    return Effect.ensuring(Effect.provideService(read, Connection, { isOpen: () => isOpen }), close)
  })

const users = [undefined, { id: 1 }, { id: 2 }]

class User extends Context.Service<User, { readonly id: number }>()("test/model/pgcache/User") {}

const storage = new AsyncLocalStorage<User["Service"]>()

const tracer = Tracers.make("dd-trace", false)

/** Runs a read with its user as a service, in an `AsyncLocalStorage`, and as the baggage of a tracer. */
const withUser = <A, E, R>(user: User["Service"], read: Effect.Effect<A, E, R>) =>
  Effect.acquireUseRelease(
    Effect.map(Effect.context<R>(), (context) =>
      tracer.request(String(user.id), () =>
        storage.run(user, () => Effect.runForkWith(Context.add(context, User, user))(read))
      )
    ),
    Fiber.join,
    Fiber.interrupt
  )

/** An argument stands for an organisation. Several do for each, so that there are keys which nobody has read. */
const orgOf = (argument: number) => argument % 10

class Failed extends Data.TaggedError("Failed")<{ readonly value: Value }> {}

class PartOf extends Request.TaggedClass("PartOf")<{ readonly org: number }, Part, never> {}

const names = ["plain", "local", "derived", "late", "whole", "batched", "page", "book", "promised"] as const
const personal = ["ofService", "ofStore", "ofTracer", "ofGetter", "profile"] as const
type Name = (typeof names | typeof personal)[number] | "joined" | "requested" | "asked"

/** Sends a statement in the caller's transaction, if any. An interrupted one would be cancelled, which may hit the next. */
const send = (text: string) =>
  Effect.withFiber((fiber): Effect.Effect<Value["cells"], never, SqlClient.SqlClient> => {
    const client = Plain.client.of(fiber)
    if (client !== undefined) return Effect.promise(async () => (await client.query(text)).rows)
    return Effect.flatMap(SqlClient.SqlClient, (sql) => Effect.orDie(sql.unsafe<Value["cells"][number]>(text)))
  }).pipe(Effect.uninterruptible)

const select = (some: ReadonlyArray<number>) =>
  send(`select org, writer, sum(n)::int as version from items where org in (${some}) and writer >= 0 group by 1, 2`)

/** The queries that use no batch, which would run on the connection and in the namespace of its first caller. */
const unbatched = ["plain", "local", "derived", "late", "whole", "page"] as const

interface Setting {
  readonly sql: SqlClient.SqlClient
  /** The pool for plain transactions. */
  readonly wrapped: pg.Pool
  readonly joins: Joins
  /** The services of the process, without any namespace. */
  readonly outside: Context.Context<Services>
}

export const make = (
  by: Process,
  { chance, int, pick, weighted }: Random,
  history: History,
  { joins, outside, sql, wrapped }: Setting
) => {
  /** Where each read was called, and what its load waits for at its end. */
  const calls = new Map<number, { readonly place: Place; readonly hold: Effect.Effect<unknown> }>()
  const contexts = new Map<number, Context.Context<Services>>()
  const sometimesSlow = Effect.suspend(() => (chance(0.3) ? Effect.sleep(int(1, 25)) : Effect.void))
  const direct = (org: number, declared = org) =>
    Effect.map(select([org]), (cells) => ({ cells, declared: [declared] }))

  const resolver = Resolver.forCallers(
    Requests.makeBatched((batch: ReadonlyArray<PartOf>) =>
      Effect.gen(function* () {
        const declared = batch.map(({ org }) => org)
        const cells = yield* Effect.provideService(select(declared), SqlClient.SqlClient, sql)
        yield* PgCache.reads(items.where({ org: declared }))
        for (const request of batch)
          yield* Requests.succeed(request, { cells: cells.filter(({ org }) => org === request.org), declared })
      })
    )
  )
  /** Its batch runs as a part of its first load alone. */
  const plainResolver = Requests.makeBatched((batch: ReadonlyArray<PartOf>) =>
    Effect.gen(function* () {
      const cells = yield* Effect.provideService(select(batch.map(({ org }) => org)), SqlClient.SqlClient, sql)
      for (const request of batch)
        yield* Requests.succeed(request, { cells: cells.filter(({ org }) => org === request.org), declared: [] })
    })
  )
  /** Its batch reads the user of its first caller. */
  const personalResolver = Requests.makeBatched((batch: ReadonlyArray<PartOf>) =>
    Effect.gen(function* () {
      const cells = yield* Effect.provideService(select(batch.map(({ org }) => org)), SqlClient.SqlClient, sql)
      const user =
        (chance(0.5) ? storage.getStore() : Option.getOrUndefined(yield* Effect.serviceOption(User)))?.id ?? 0
      for (const request of batch)
        yield* Requests.succeed(request, { cells: cells.filter(({ org }) => org === request.org), declared: [], user })
    })
  )
  const gathered = Latch.makeUnsafe()
  const batched = (org: number) =>
    Effect.gen(function* () {
      yield* Effect.forkDetach(Effect.delay(gathered.release, 5))
      yield* gathered.await
      return yield* Effect.request(new PartOf({ org }), resolver)
    })

  /** Reads other queries, in turn or at once. It goes on after their failures, and so depends on those rows too. */
  const nested = (place: Place, org: number, inner: ReadonlyArray<Name>) => {
    let { from } = place
    // After a wait, a read must see what has been committed meanwhile.
    const wait = Effect.suspend(() => {
      if (!chance(0.3)) return Effect.void
      return Effect.map(Effect.sleep(int(1, 25)), () => {
        from = history.now()
      })
    })
    const parts = inner.map((name, at) =>
      Effect.suspend(() => read(name, orgs[(org + at) % orgs.length]!, { ...place, from, isInner: true })).pipe(
        Effect.tap(wait)
      )
    )
    return Effect.map(Effect.all(parts, { concurrency: place.isInTransaction ? 1 : pick([1, 1, 2]) }), (values) => ({
      cells: values.flatMap(({ cells }) => cells),
      declared: values.flatMap(({ declared }) => declared),
      definitions: Math.min(...values.map(({ definitions }) => definitions))
    }))
  }

  /** Runs an effect as `runPromise` would, with the context of the running load's caller, in which no load shows. */
  const detached = <A>(effect: Effect.Effect<A, never, Services>) =>
    Effect.acquireUseRelease(
      Effect.withFiber((fiber) => Effect.succeed(Effect.runForkWith(contexts.get(calling.of(fiber))!)(effect))),
      Fiber.join,
      Fiber.interrupt
    )

  const queryOf = (
    name: Name,
    reads: ((org: number) => readonly [PgCache.Rows]) | undefined,
    partOf: (org: number, place: Place, argument: number) => Effect.Effect<Part, never, Services>
  ) => {
    const run = (argument: number) =>
      Effect.gen(function* () {
        const at = yield* Effect.withFiber((fiber) => Effect.succeed(calling.of(fiber)))
        const [read, { hold, place }] = [history.reads[at]!, calls.get(at)!]
        const load: Load = { ...history.open(), read, isSkipped: (yield* EnclosingLoads.current).length === 0 }
        const [index, definitions] = [history.loads.push(load) - 1, history.definitions.length]
        const part = yield* partOf(orgOf(argument), place, argument).pipe(
          Effect.tap(hold),
          Effect.onExit((exit) =>
            Effect.sync(() => {
              load.ended = history.now()
              load.wasInterrupted = exit._tag === "Failure"
            })
          )
        )
        load.isFallback = Option.exists(yield* Effect.serviceOption(Connection), ({ isOpen }) => !isOpen())
        const value: Value = { load: index, definitions, ...part }
        if (name === "ofGetter") Object.defineProperty(value, "load", { get: () => [index, storage.getStore()][0] })
        return read.fate === "fails" ? yield* Effect.fail(new Failed({ value })) : value
      })
    return PgCache.query(name, run, {
      args: Schema.Number,
      schema: Value,
      ttl: "1 hour",
      ...(reads && { reads: (argument: number) => reads(orgOf(argument)) }),
      local: name === "local"
    })
  }
  const own = (org: number) => [items.where({ org })] as const
  // `reads` must name some rows, and this organisation has none.
  const none = () => own(0)
  const queries = {
    plain: queryOf("plain", own, (org) => direct(org)),
    local: queryOf("local", own, (org) => direct(org)),
    derived: queryOf("derived", undefined, (org) => direct(org)),
    late: queryOf("late", none, (org) =>
      direct(org).pipe(
        Effect.tap(() => sometimesSlow),
        Effect.tap(() => PgCache.reads(...own(org)))
      )
    ),
    whole: queryOf(
      "whole",
      () => [items.all],
      (org) => direct(org, allRows)
    ),
    batched: queryOf("batched", none, batched),
    // Any write to the joined table may end it, as when its key lookup fails.
    joined: queryOf("joined", undefined, (key, _, argument) =>
      Effect.map(joins.select(key, argument - key), (cells) => ({ cells, declared: [allRows] }))
    ),
    requested: queryOf("requested", undefined, (org) =>
      Effect.tap(Effect.request(new PartOf({ org }), plainResolver), select([0]))
    ),
    asked: queryOf("asked", own, (org) => Effect.request(new PartOf({ org }), personalResolver)),
    ofService: queryOf("ofService", undefined, (org) => Effect.tap(direct(org), Effect.serviceOption(User))),
    ofStore: queryOf("ofStore", own, (org) =>
      Effect.tap(
        direct(org),
        Effect.sync(() => storage.getStore())
      )
    ),
    ofTracer: queryOf("ofTracer", own, (org) =>
      Effect.tap(
        direct(org),
        Effect.sync(() => tracer.ways.getBaggageItem?.())
      )
    ),
    ofGetter: queryOf("ofGetter", own, (org) => direct(org)),
    promised: queryOf("promised", none, (org, place) => detached(nested(place, org, ["plain", "derived"]))),
    profile: queryOf("profile", none, (org, place) => nested(place, org, ["ofService", "ofStore"])),
    page: queryOf("page", none, (org, place) => nested(place, org, ["plain", "late"])),
    book: queryOf("book", none, (org, place) => nested(place, org, ["batched", "page"]))
  }

  const read = (
    name: Name,
    argument: number,
    place: Place,
    // A failure has no getter that the cache would run, so users may share it.
    fate: Fate = name !== "ofGetter" && chance(0.05) ? "fails" : "succeeds",
    hold: Effect.Effect<unknown> = sometimesSlow
  ): Effect.Effect<Value, never, Services> =>
    Effect.suspend(() => {
      const { namespace, connection = history.reads.length, user = 0, ...where } = place
      const services = `${user > 0 ? ` for user ${user}` : ""}${place.hasConnection ? ` on connection ${connection}` : ""}`
      const key = `${namespace}/${name}(${argument})${services}`
      const read: Read = { ...history.open(), ...where, by, query: name, key, fate }
      const at = history.reads.push(read) - 1
      calls.set(at, { place: { ...place, connection }, hold })
      history.pace.onRead()
      const query = Effect.contextWith((context: Context.Context<Services>) => {
        if (name === "promised") contexts.set(at, context)
        return queries[name](argument)
      })
      const own = calling.locallyWith(query, () => at)
      const called = users[user] === undefined || place.isInner ? own : withUser(users[user], own)
      return (place.hasConnection && !place.isInner ? withConnection(called) : called).pipe(
        Effect.catch(({ value }) => {
          read.hasFailed = true
          return Effect.succeed(value)
        }),
        Effect.onExit((exit) =>
          Effect.sync(() => {
            read.ended = history.now()
            if (exit._tag === "Success") read.value = exit.value
          })
        )
      )
    })

  const here = (namespace = "", isInTransaction = false): Place => ({
    from: history.now(),
    isInTransaction,
    isInner: false,
    hasConnection: chance(0.3),
    namespace
  })
  const usual = (): Place => ({ ...here(), hasConnection: false })
  const any = (place: Place) => read(pick(names), pick([1, 1, 1, 2, ...orgs]), place)
  const some = (place: Place, concurrency: number) => Effect.all([any(place), any(place), any(place)], { concurrency })

  /** Writes a row that no other transaction sees, and must read it. Then it reads one of these queries. */
  const transaction = Effect.fnUntraced(function* (further: ReadonlyArray<Name>) {
    const [org, place] = [pick(orgs), here("", true)]
    yield* send(`insert into items (org, writer, n) values (${org}, 0, ${poison})`)
    const { cells } = yield* read(pick(["plain", "derived", "late", "whole"]), org, place)
    if (!cells.some(({ version }) => version >= poison)) history.surprises.push(`${by.name} has missed its own write`)
    yield* read(pick(further), pick([1, 1, 1, 2, ...orgs]), place)
    return yield* Effect.fail("rollback")
  })

  const plainTransaction = (isMarked: boolean) => {
    const span = history.open()
    if (!isMarked) history.unmarked.push(span)
    return Effect.map(Effect.ignore(Plain.rolledBack(wrapped, isMarked, transaction(unbatched))), () => {
      span.ended = history.now()
    })
  }

  /** A tenant's read that has lost its namespace, as in a streamed body. */
  const lost = Effect.acquireUseRelease(
    Effect.sync(() =>
      Effect.runForkWith(outside)(read(pick(unbatched), pick([1, 1, 2]), { ...usual(), isLost: true }))
    ),
    Fiber.join,
    Fiber.interrupt
  )

  let freshKeys = 0
  const fresh = () => 10 * ++freshKeys + pick(orgs)

  /** Reads a new key, which may go ahead of its confirmation, and then again. */
  const twice = (namespace: string) => {
    const [name, argument] = [pick(names), fresh()]
    return Effect.replicateEffect(
      Effect.suspend(() => read(name, argument, here(namespace))),
      2
    )
  }

  /** A read by a patient caller. If even that times out, the run has its finding, and ends. */
  const patiently = (name: Name, argument: number) =>
    Effect.suspend(() => {
      const at = history.reads.length
      const answer = read(name, argument, here())
      return Effect.timeoutOrElse(answer, {
        duration: longestWait,
        orElse: () =>
          Effect.sync(() => {
            history.reads.find(
              ({ key }, index) => index >= at && key.startsWith(`/${name}(${argument})`)
            )!.hasTimedOut = true
            history.pace.end()
          })
      })
    })

  /** Begins a read of a new key, and waits until its load has run its statement. `end` is the rest of that load. */
  const begin = Effect.fnUntraced(function* (name: Name, argument: number, fate: Fate, end: Effect.Effect<unknown>) {
    const loaded = yield* Latch.make()
    const fiber = yield* Effect.forkScoped(read(name, argument, here(), fate, Effect.andThen(loaded.open, end)))
    // Another process may have loaded that key.
    yield* Effect.raceFirst(loaded.await, Fiber.await(fiber))
    return fiber
  })

  /** Patient callers come during a load that is slow, fails or hangs, and whose caller may time out. */
  const crowd = Effect.gen(function* () {
    const [name, argument, goOn] = [pick(["plain", "late", "page"] as const), fresh(), yield* Latch.make()]
    const fate = pick<Fate>([
      "is slow",
      "is slow",
      "fails",
      ...(history.program.hasHungLoads ? ["hangs" as const] : [])
    ])
    const first = yield* begin(name, argument, fate, fate === "hangs" ? Effect.never : goOn.await)
    const other = Effect.forkScoped(patiently(name, argument), { startImmediately: true })
    const others = yield* Effect.replicateEffect(other, int(1, 3))
    // If this is a hit, the others have had their confirmation.
    yield* read("plain", 1, usual())
    if (fate !== "hangs" && chance(0.7)) yield* Fiber.interrupt(first)
    yield* Effect.andThen(goOn.open, Fiber.joinAll(others))
  })

  /** A patient caller comes after a write, during a load that ends only after that caller has its answer. */
  const overtaking = Effect.gen(function* () {
    const argument = fresh()
    yield* begin("whole", argument, "is held", Effect.never)
    const loadedAt = history.now()
    // A moved pointer leaves the items as they are, so the held load could still serve that caller.
    const hasCommit = () =>
      history.commits.some(({ began, ended, org }) => orgs.includes(org) && began > loadedAt && ended < Infinity)
    // This caller reads meanwhile, since the writers wait for reads.
    while (history.pace.isRunning && !hasCommit()) yield* any(here())
    if (hasCommit()) yield* patiently("whole", argument)
  })

  /** Many callers read a new key at once. */
  const burst = Effect.suspend(() => {
    const [name, argument] = [pick(["plain", "late", "whole"] as const), fresh()]
    const one = Effect.suspend(() => read(name, argument, usual()))
    return Effect.replicateEffect(one, 6, { concurrency: "unbounded" })
  })

  /** Several users read one key at once. */
  const ofUsers = Effect.suspend(() => {
    const [name, org] = [pick(personal), pick([1, 1, 2])]
    const ofUser = (user: number) => read(name, org, { ...usual(), user })
    return Effect.forEach([int(0, 2), int(0, 2)], ofUser, { concurrency: pick([1, 2]) })
  })

  /** Several users share a batch, and may get the first one's answer, as without a cache. No later read may. */
  const inOneBatch = Effect.gen(function* () {
    const callers = [int(0, 2), int(0, 2)].map((user) => ({ user, argument: fresh() }))
    const ask = ({ argument, user }: (typeof callers)[number]) => read("asked", argument, { ...usual(), user })
    yield* Effect.forEach(callers, ask, { concurrency: "unbounded" })
    for (const caller of callers) {
      const loads = history.loads.length
      const { load, user } = yield* ask(caller)
      if (load < loads && user !== caller.user)
        history.surprises.push(`${by.name} has kept the answer of another user's batch`)
    }
  })

  /** A patient caller must not wait for its plan. The next one needs no load. */
  const unplanned = Effect.gen(function* () {
    const argument = fresh()
    const next = Effect.suspend(() => read("joined", argument, usual()))
    const both = Effect.andThen(patiently("joined", argument), Effect.forkScoped(next, { startImmediately: true }))
    yield* Fiber.join(yield* joins.whileHeld(() => both))
  })

  /** Reads a join again after a write to its rows. Its pointer may move between that read's confirmation and its key lookup. */
  const lookingUp = Effect.gen(function* () {
    const first = 10 * ++freshKeys
    const joined = (key: number) => Effect.suspend(() => read("joined", first + key, usual(), "succeeds", Effect.void))
    /** Loads some keys, and gives the first whose joined rows are written afterwards. */
    const writtenOf = Effect.fnUntraced(function* (keys: ReadonlyArray<number>) {
      const [values, loadedAt] = [yield* Effect.forEach(keys, joined), history.now()]
      const changedKey = () =>
        keys.find((_, at) =>
          history.commits.some(
            ({ began, ended, org }) => org === values[at]?.cells[0]?.org && began > loadedAt && ended < Infinity
          )
        )
      while (history.pace.isRunning && changedKey() === undefined) yield* any(here())
      return changedKey() ?? 1
    })
    const key = yield* writtenOf(orgs)
    if (chance(0.3)) {
      // This read leaves the answer of a key lookup, which must not serve the next entry once the pointer has moved.
      yield* Effect.andThen(
        joined(key),
        joins.whileHeld(() => joins.move(key))
      )
      return yield* joined(yield* writtenOf([key]))
    }
    const fiber = yield* joins.whileHeld((arrival) =>
      Effect.tap(Effect.forkScoped(joined(key)), (fiber) =>
        Effect.andThen(Effect.raceFirst(arrival, Fiber.await(fiber)), joins.move(key))
      )
    )
    return yield* Fiber.join(fiber)
  })

  const timed = Times.make(by, history)

  const requests = (
    namespace: string
  ): ReadonlyArray<readonly [number, () => Effect.Effect<unknown, never, Services | Scope.Scope>]> => [
    [1.5, () => twice(namespace)],
    [1, () => pick(timed)],
    [namespace === "" ? 1 : 0, () => crowd],
    [namespace === "" ? 0.1 : 0, () => overtaking],
    [namespace === "" && history.program.hasSkips ? 0.5 : 0, () => burst],
    [namespace === "" ? 1 : 0, () => ofUsers],
    [namespace === "" ? 0.5 : 0, () => inOneBatch],
    [namespace === "" && !history.program.hasHungLoads ? 0.15 : 0, () => unplanned],
    [namespace === "" ? 0.25 : 0, () => lookingUp],
    [namespace === "" ? 0.7 : 0, () => read("joined", pick(orgs), usual())],
    [
      namespace === "" ? 0.5 : 0,
      () => Effect.forEach(orgs, (org) => read("requested", org, usual()), { concurrency: "unbounded" })
    ],
    [12, () => any(here(namespace))],
    [2, () => some(here(namespace), 3)],
    [1, () => Effect.forEach(orgs, (org) => read("batched", org, here(namespace)), { concurrency: "unbounded" })],
    [2, () => Effect.raceFirst(any(here(namespace)), Effect.sleep(int(0, 15)))],
    [namespace === "" ? 0.5 : 0, () => Effect.ignore(sql.withTransaction(transaction(names)))],
    [namespace === "" ? 0.5 : 0, () => plainTransaction(true)],
    [namespace === "" && history.program.hasUnmarked ? 0.1 : 0, () => plainTransaction(false)],
    [namespace === "" ? 0 : 2, () => lost],
    [
      3,
      () => {
        const first = some(here(namespace), pick([1, 1, 3]))
        // After a wait, a group must see what has been committed meanwhile.
        const second = Effect.suspend(() => some(here(namespace), 1))
        return PgCache.together(Effect.all([first, Effect.sleep(int(1, 20)), second]))
      }
    ]
  ]

  return {
    patiently,
    /** Makes a random request. */
    request: Effect.suspend(() => {
      const namespace = chance(0.15) ? "tenant" : ""
      const request = Effect.scoped(Effect.suspend(weighted(requests(namespace))))
      return namespace === "" ? request : GhostDB.withNamespace(request, namespace)
    }).pipe(Effect.catchCause((cause) => Effect.sync(() => history.surprises.push(Cause.pretty(cause))))),
    /** Reads a new key, which may go ahead although the entries of the queries inside it are long unconfirmed. */
    newPage: Effect.suspend(() => read("page", 10 * ++freshKeys + 1, here())),
    /** Reads one key, and says whether that has needed no load. */
    isHit: Effect.suspend(() => {
      const loads = history.loads.length
      return Effect.map(read("plain", 1, usual()), ({ load }) => load < loads)
    })
  }
}
