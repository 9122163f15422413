/** A rolling deploy from the outbox to `PgCache` and back, under writes. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Exit, Layer, Schema, Scope } from "effect"
import { Client, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { noPolls, value } from "../outbox/support.ts"
import { setLimits } from "../outbox/timeLimits.ts"
import { host } from "../support/host.ts"
import { isInstalled } from "../support/postgres.ts"
import { poll, until } from "../support/until.ts"
import { pgPool, promised } from "../tables/driver/support.ts"
import { isolated, run, Server, serverLayer, users } from "./support.ts"

/** A process of the service. A user's `name` is a counter, and `add` gives its new value. */
interface Process {
  readonly read: (id: number) => Effect.Effect<{ readonly count: number; readonly isHit: boolean }>
  readonly add: (id: number) => Effect.Effect<number>
}

interface Place {
  readonly url: string
  readonly nodes: ReadonlyArray<string>
}

const select = "select name::int as count from users where id = $1"
const update = "update users set name = name::int + 1 where id = $1 returning name::int as count"

const programOf = ({ nodes, url }: Place) => `
  import { Effect, Layer, Logger, ManagedRuntime, Schema } from "effect"
  import pg from "pg"
  import { Client, SocketTransport } from "effect-ghostdb"
  import * as Outbox from "effect-ghostdb/Outbox"

  const poolOf = () => new pg.Pool({ connectionString: ${JSON.stringify(url)} })
  const [db, users] = [Outbox.driver(poolOf()), Outbox.table("users", { id: "integer", team: "text" })]
  const send = (text, id) => Effect.promise(async () => (await db.query(text, [id])).rows[0].count)
  let loads = 0
  const countOf = Outbox.query("count", (id) => (loads++, send(${JSON.stringify(select)}, id)), {
    args: Schema.Number, schema: Schema.Number, ttl: "1 hour", reads: (id) => [users.where({ id })]
  })
  const runtime = ManagedRuntime.make(Outbox.layer([users], { ...${JSON.stringify(noPolls)}, driver: poolOf() }).pipe(
    Layer.provideMerge(Client.layer({ nodes: ${JSON.stringify(nodes)} })),
    Layer.provide([SocketTransport.layer, Logger.layer([])])
  ))
  const commands = {
    start: () => Effect.void,
    add: (id) => send(${JSON.stringify(update)}, id),
    read: (id, before = loads) => Effect.map(countOf(id), (count) => ({ count, isHit: loads === before }))
  }
  process.on("message", ([call, command, id]) =>
    runtime.runPromise(commands[command](id)).then((answer) => process.send([call, answer], () => {})))
  for (const end of ["SIGTERM", "disconnect"]) process.on(end, () => runtime.dispose().then(() => process.exit()))`

/** Starts a reader by the outbox. It has a process of its own, since the layers of one process share their outboxes. */
const unmoved = (place: Place): Effect.Effect<Process, never, Scope.Scope> =>
  Effect.gen(function* () {
    const args = ["--conditions=ghostdb-source", "--input-type=module", "--eval", programOf(place)]
    const child = spawn(process.execPath, args, { stdio: ["ignore", "inherit", "inherit", "ipc"] })
    const exited = once(child, "exit")
    yield* Effect.addFinalizer(() => promised(async () => child.kill() && exited))
    const answers: Array<(answer: never) => void> = []
    child.on("message", ([call, answer]: [number, never]) => answers[call]?.(answer))
    const ask = (command: string) => (id: number) =>
      promised(
        () =>
          new Promise<never>((resolve, reject) => {
            child.send([answers.push(resolve) - 1, command, id])
            exited.then(() => reject(new Error("the process has ended")))
          })
      )
    yield* ask("start")(0)
    const read: Process["read"] = ask("read")
    // Its writers stop waiting on a slow machine, and a test cannot change the limits of another process.
    const add = (id: number) =>
      Effect.tap(ask("add")(id), (written) => poll(read(id), ({ count }) => count === written))
    return { read, add }
  })

/** Starts a process that reads by `PgCache`. If it `waits`, it has kept the outbox's layer and the wrapped driver. */
const moved = ({ nodes, url }: Place, waits: boolean) =>
  Effect.gen(function* () {
    const [pool, driver] = [yield* pgPool(url), yield* pgPool(url)]
    const db = waits ? Outbox.driver(pool) : pool
    if (waits) {
      const outbox = Outbox.layer([users], { ...noPolls, driver: yield* pgPool(url) })
      yield* Layer.build(outbox.pipe(Layer.provide(Client.layer({ nodes })), Layer.provide(SocketTransport.layer)))
    }
    const context = yield* Layer.build(PgCache.layer([users], { driver }))
    const send = (text: string, id: number) =>
      promised(async (): Promise<number> => (await db.query(text, [id])).rows[0].count)
    let loads = 0
    const load = (id: number) => {
      loads++
      return send(select, id)
    }
    const countOf = PgCache.query("count", load, {
      args: Schema.Number,
      schema: Schema.Number,
      ttl: "1 hour",
      reads: (id) => [users.where({ id })]
    })
    const read = (id: number) =>
      Effect.suspend(() => {
        const before = loads
        return Effect.map(Effect.provide(countOf(id), context), (count) => ({ count, isHit: loads === before }))
      })
    return { read, add: (id) => send(update, id) } satisfies Process
  })

const setUp = Effect.gen(function* () {
  yield* setLimits({ query: 60_000, statement: 60_000, progress: 60_000, stall: 60_000, cache: 60_000 })
  const url = (yield* Server).url.replace(/postgres$/, yield* value("current_database()"))
  const nodes = (yield* NodeServer.cluster({ host, nodes: 1 })).map(({ address }) => address)
  yield* run(PgCache.removal([users]), "update users set name = '0'", Outbox.migration([users]))
  return { url, nodes }
})

/** Lets the processes of a deploy write in turn. After each write, all of them read that row twice. */
const makeTraffic = Effect.gen(function* () {
  const running = new Map<Process, { hits: number }>()
  const old: Array<string> = []
  let [writes, step] = [0, "the start"]
  const round = Effect.gen(function* () {
    const [all, id] = [[...running], 1 + (writes % 3)]
    const written = yield* all[writes++ % all.length]![0].add(id)
    const readTwice = ([process, counts]: (typeof all)[number]) =>
      Effect.map(Effect.all([process.read(id), process.read(id)]), (reads) => {
        if (reads.some(({ count }) => count !== written)) old.push(step)
        if (reads[1].isHit) counts.hits++
      })
    yield* Effect.forEach(all, readTwice, { concurrency: "unbounded" })
  })
  /** Takes a step while the traffic goes on, and then waits until each process has had a dozen hits. */
  const during = <A, E, R>(name: string, effect: Effect.Effect<A, E, R>) =>
    Effect.gen(function* () {
      step = name
      const result = yield* effect
      for (const counts of running.values()) counts.hits = 0
      yield* until(`all have hits after ${name}`, () => [...running.values()].every(({ hits }) => hits >= 12))
      return result
    })
  /** Starts a process, and gives the effect that stops it between two requests. */
  const deploy = <E, R>(start: Effect.Effect<Process, E, R>) =>
    Effect.gen(function* () {
      const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
      const process = yield* Scope.provide(start, scope)
      running.set(process, { hits: 0 })
      return Effect.gen(function* () {
        const last = writes
        running.delete(process)
        yield* until("the next round has begun", () => writes > last)
        yield* Scope.close(scope, Exit.void)
      })
    })
  return { old, during, deploy, flow: Effect.forever(Effect.uninterruptible(round)) }
})

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("beside a reader by the outbox", (it) => {
    it.effect("no step of the move to PgCache, or of the way back, gives an old value", () =>
      Effect.gen(function* () {
        const [place, { deploy, during, flow, old }] = [yield* setUp, yield* makeTraffic]
        const stopUnmoved = yield* deploy(unmoved(place))
        const steps = Effect.gen(function* () {
          yield* during("the start", Effect.void)
          yield* during("the log's migration", run(PgCache.migration([users])))
          const stopWaiting = yield* during("the first deploy", deploy(moved(place, true)))
          yield* during("the old process's end", stopUnmoved)
          const stopMoved = yield* during(
            "the second deploy",
            Effect.tap(deploy(moved(place, false)), () => stopWaiting)
          )
          yield* during("the outbox's removal", run(Outbox.removal(users.name)))

          yield* during("the outbox's migration", run(Outbox.migration([users])))
          const stopAgain = yield* during(
            "the first deploy back",
            Effect.tap(deploy(moved(place, true)), () => stopMoved)
          )
          // The cache's server still has the entries from before the move.
          yield* during("the second deploy back", deploy(unmoved(place)))
          yield* during("the end of PgCache", stopAgain)
          yield* during("the log's removal", run(PgCache.removal([users])))
        })
        yield* Effect.raceFirst(steps, flow)
        assert.deepStrictEqual(old, [])
      }).pipe(isolated)
    )

    it.effect("a writer who has stopped waiting too early leaves it an old value", () =>
      Effect.gen(function* () {
        const place = yield* setUp
        yield* run(PgCache.migration([users]))
        const [reader, writer] = [yield* unmoved(place), yield* moved(place, false)]
        const counts = Effect.all([reader.read(1), writer.add(1), reader.read(1), writer.read(1)])
        const [, written, , own] = yield* poll(counts, ([, written, { count }]) => count < written)
        assert.strictEqual(own.count, written)
      }).pipe(isolated)
    )
  })
})
