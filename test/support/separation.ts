/**
 * Checks that no user of `PgCache` gets another's result, however a load finds its user. It needs no test runner, so that
 * it also runs on other runtimes, and beside versions of Effect that lack a private member.
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { Context, Effect, Fiber, Latch, type Layer, ManagedRuntime } from "effect"
import type * as Module from "effect-ghostdb/PgCache"

export const setUp = "create table users as select id, 'user ' || id as name from generate_series(0, 2) id"

export interface Findings {
  /** The checks that have given a wrong result. */
  readonly wrong: Array<string>
  /** Those that have loaded a result again. */
  readonly uncached: Array<string>
}

/** Whether one of some rounds needs no load. A first one may, since a plan is late, or an earlier transaction ends. */
export const getsHits = async (loadsOfRound: () => Promise<number>): Promise<boolean> => {
  for (let round = 0; round < 5; round++) if ((await loadsOfRound()) === 0) return true
  return false
}

class Users extends AsyncLocalStorage<number> {
  override getStore(given?: number) {
    return given ?? super.getStore()
  }
}

/** Its `getStore` tells nothing of its store. */
class Hiding extends AsyncLocalStorage<number> {
  override getStore(): never {
    throw new Error("call current")
  }
  current() {
    return super.getStore()
  }
  enter<A>(id: number, f: () => A): A {
    // Some runtimes' `run` calls `getStore`.
    return AsyncLocalStorage.snapshot()(() => {
      this.enterWith(id)
      return f()
    })
  }
}

class User extends Context.Service<User, { readonly id: number }>()("test/separation/User") {}

const own = new AsyncLocalStorage<number>()
const [user, derived, hiding, unread] = [
  new AsyncLocalStorage<number>(),
  new Users(),
  new Hiding(),
  new AsyncLocalStorage()
]

/** This module must be evaluated before `PgCache`. */
const boundBeforeImport = user.getStore.bind(user)

/** Only Node.js' async context frame shows the reads of that function. */
const hasFrames = navigator.userAgent.startsWith("Node.js") && !process.execArgv.includes("--no-async-context-frame")

/** `users` is the table of {@link setUp}, and `find` asks for a user's name on a wrapped driver. */
export const check = async (
  PgCache: typeof Module,
  users: Pick<Module.Table, "all">,
  layer: Layer.Layer<Module.PgCache>,
  find: (id: number) => Promise<string>
): Promise<Findings> => {
  const boundBeforeLayer = user.getStore.bind(user)
  const runtime = ManagedRuntime.make(layer)
  await runtime.runPromise(Effect.void)
  const findings: Findings = { wrong: [], uncached: [] }
  const stats = () => runtime.runPromise(PgCache.stats)

  /** The user 0 is a job, which has no store. */
  const as = <A>(id: number, read: Effect.Effect<A, never, Module.PgCache | User>): Promise<A> => {
    const run = () =>
      unread.run({ at: Math.random() }, () => runtime.runPromise(Effect.provideService(read, User, { id })))
    return id === 0 ? run() : user.run(id, () => derived.run(id, () => hiding.enter(id, run)))
  }
  const by = (current: () => number | undefined) => Effect.promise(() => find(current() ?? 0))
  const inner = PgCache.query("inner", () => by(() => user.getStore()))
  const ways = {
    "a storage": by(() => user.getStore()),
    ...(hasFrames && { "a getStore that was bound before the import": by(boundBeforeImport) }),
    "a getStore that was bound before the layer": by(boundBeforeLayer),
    "a subclass": by(() => derived.getStore()),
    "a subclass that hides its store": by(() => hiding.current()),
    "a storage after a statement": Effect.promise(() => find(0).then(() => find(user.getStore() ?? 0))),
    "a storage inside a store of the load's": by(() => own.run(1, () => user.getStore())),
    "a storage in runSync": by(() => Effect.runSync(Effect.sync(() => user.getStore()))),
    "a service": Effect.flatMap(User, ({ id }) => by(() => id)),
    "a query": inner(),
    "a query in runPromise": Effect.promise(() => runtime.runPromise(inner()))
  }
  const ids = [0, 1, 2, 1, 0, 2]
  const inTurn = async (read: (id: number) => Promise<string>) => {
    const names: Array<string> = []
    for (const id of ids) names.push(await read(id))
    return names
  }
  const atOnce = (read: (id: number) => Promise<string>) => Promise.all(ids.map(read))
  const expect = (title: string, names: ReadonlyArray<string>, users = ids) => {
    if (names.join() !== users.map((id) => `user ${id}`).join()) findings.wrong.push(`${title}: ${names}`)
  }

  for (const all of [inTurn, atOnce]) {
    for (const [way, load] of Object.entries<Effect.Effect<string, never, Module.PgCache | User>>(ways)) {
      const query = PgCache.query(`${way} ${all.name}`, () => load)
      const read = (id: number) => as(id, query())
      expect(way, await all(read))
      const loadsOfRound = async () => {
        expect(way, await inTurn(read))
        const { loads } = await stats()
        expect(way, await all(read))
        return (await stats()).loads - loads
      }
      if (!(await getsHits(loadsOfRound))) findings.uncached.push(way)
    }

    const withGetter = PgCache.query(`getter ${all.name}`, () =>
      Effect.as(
        by(() => 0),
        {
          get name() {
            return `user ${user.getStore() ?? 0}`
          }
        }
      )
    )
    expect(
      "a getter",
      await all((id) =>
        as(
          id,
          Effect.map(withGetter(), ({ name }) => name)
        )
      )
    )

    const ofProxy = PgCache.query(`proxy ${all.name}`, () => ways["a service"])
    const hidden = (id: number) => new Proxy(Object({}), { get: (_, name) => (name === "id" ? id : undefined) })
    expect("a proxy", await all((id) => as(0, Effect.provideService(ofProxy(), User, hidden(id)))))
  }

  // A load must not outlive its first caller's store, although the next caller's has the same content.
  const [connection, gate] = [new AsyncLocalStorage<{ isOpen: boolean }>(), Latch.makeUnsafe()]
  let reads = 0
  const connected = PgCache.query(
    "connected",
    () =>
      Effect.suspend(() => {
        const own = connection.getStore()
        const closed = () => own !== undefined && closings.has(own)
        reads++
        return Effect.andThen(
          gate.await,
          by(() => (closed() ? 0 : 1))
        )
      }),
    { reads: () => [users.all] }
  )
  const [closings, first] = [new Set<object>(), { isOpen: true }]
  const leader = connection.run(first, () => runtime.runFork(connected()))
  while (reads === 0) await find(0)
  const next = connection.run({ isOpen: true }, () => runtime.runPromise(connected()))
  // The second confirmation from now on follows that of the next caller.
  for (const _ of [1, 2]) await as(0, inner())
  await runtime.runPromise(Fiber.interrupt(leader))
  closings.add(first)
  gate.openUnsafe()
  expect("a closed store", [await next], [1])

  if (derived.run(1, () => derived.getStore(2)) !== 2) findings.wrong.push("the argument of getStore")
  await runtime.dispose()
  return findings
}
