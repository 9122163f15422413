/**
 * Runs something around each statement of a tracked SQL client. Effect SQL has no hook after a statement, and a client
 * is a function, which cannot be changed in place. So a proxy stands in for it, and uses only its public members.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import { perProcess } from "../../model/perProcess.js"
import * as Fibers from "../../runtime/Fibers.js"

export interface Statement {
  compile(): readonly [text: string, parameters: ReadonlyArray<unknown>]
}

/** A statement that is about to run. `client` is the original, and not its proxy. */
export interface Run {
  readonly client: object
  readonly statement: Statement
}

/** A hook is called in the caller's fiber before a statement. It gives an effect if it has something to do. */
export type Observer = (run: Run, fiber: Fiber.RuntimeFiber<unknown, unknown>) => Effect.Effect<void> | undefined

/** The effects of these hooks run before each statement of each tracked client. */
const observers = /* @__PURE__ */ perProcess("Transaction/1/observers", () => new Set<Observer>())

/** Adds a hook for the statements that are made from now on. */
export const observe = (observer: Observer): void => void observers.add(observer)

interface Hooked {
  readonly client: object
  readonly proxy: object
  /** The effect of this hook runs when the statement has ended, however it has. */
  after: Observer | undefined
}

/** The tracked clients, each by itself and by its proxy. */
const clients = /* @__PURE__ */ perProcess("Transaction/1/clients", () => new WeakMap<object, Hooked>())

export const originalOf = (client: object): object => clients.get(client)?.client ?? client

/** A client and its proxy, if it has one. Others may know it as either. */
export const namesOf = (client: object): ReadonlyArray<object> => {
  const hooked = clients.get(client)
  return hooked === undefined ? [client] : [hooked.client, hooked.proxy]
}

type Query = Effect.Effect<unknown, unknown, unknown>

/** The key under which a statement with hooks has the one without. */
const bare = /* @__PURE__ */ Symbol.for("effect-ghostdb/Transaction/1/statement")

const bareOf = (statement: Statement): Statement => Reflect.get(statement, bare) ?? statement

/** Calls the hooks, and gives what runs before and after the statements. */
const plan = ({ after, client }: Hooked, statements: ReadonlyArray<Statement>, fiber: Parameters<Observer>[1]) => {
  const of = (hook: Observer | undefined) =>
    statements.flatMap((statement) => {
      const effect = hook?.({ client, statement }, fiber)
      return effect === undefined ? [] : [effect]
    })
  return { first: [...observers].flatMap(of), last: of(after) }
}

const together = (effects: ReadonlyArray<Effect.Effect<void>>) =>
  Effect.all(effects, { concurrency: "unbounded", discard: true })

const around = (hooked: Hooked, statements: ReadonlyArray<Statement>, query: Query): Query =>
  Fibers.withCaller((fiber) => {
    const { first, last } = plan(hooked, statements, fiber)
    const run = first.length === 0 ? query : Effect.zipRight(Effect.all(first), query)
    return last.length === 0 ? run : Effect.ensuring(run, together(last))
  })

/** The finalizer is added before those of the rows, so it runs when their connection is back in the pool. */
const aroundStream = (hooked: Hooked, statement: Statement, rows: Stream.Stream<unknown, unknown>) =>
  Stream.unwrapScoped(
    Fibers.withCaller((fiber) => {
      const { first, last } = plan(hooked, [statement], fiber)
      return Effect.as(Effect.all([...first, Effect.addFinalizer(() => together(last))]), rows)
    })
  )

/** A statement is an effect, a fragment of other statements, and has further effects and a stream as its members. */
const withHooks = (hooked: Hooked, made: unknown): unknown => {
  if (hooked.after === undefined && observers.size === 0) return made
  if (!Effect.isEffect(made) || bare in made) return made
  // Whatever a client makes that is an effect is a statement.
  const statement = made as unknown as Statement & { readonly stream: Stream.Stream<unknown, unknown> }
  return new Proxy(around(hooked, [statement], made), {
    has: (effect, key) => key === bare || key in effect || key in statement,
    get: (effect, key) => {
      if (key === bare) return statement
      if (key === "stream") return aroundStream(hooked, statement, statement.stream)
      if (key in effect && key !== "toJSON") return Reflect.get(effect, key)
      const member: unknown = Reflect.get(statement, key)
      if (typeof member === "function") return member.bind(statement)
      return Effect.isEffect(member) && ways.includes(key) ? around(hooked, [statement], member) : member
    }
  })
}

/** The members of a statement that run it. */
const ways: ReadonlyArray<unknown> = ["raw", "unprepared", "values", "valuesUnprepared", "withoutTransform"]

interface Client {
  (...parts: ReadonlyArray<unknown>): unknown
  readonly unsafe: (...parts: ReadonlyArray<unknown>) => unknown
  readonly withoutTransforms: () => Client
  /** Effect 4.2 has added this. */
  readonly batch?: (statements: ReadonlyArray<Statement>) => Query
}

export const isClient = (client: unknown): client is Client =>
  Predicate.isFunction(client) && Predicate.hasProperty(client, "unsafe") && "withoutTransforms" in client

const proxyOf = (hooked: () => Hooked, client: Client): Client => {
  const { batch, unsafe } = client
  const members: Record<PropertyKey, unknown> = {
    unsafe: (...parts: ReadonlyArray<unknown>) => withHooks(hooked(), unsafe(...parts)),
    batch: batch && ((all: ReadonlyArray<Statement>) => batchWithHooks(hooked(), batch, all)),
    withoutTransforms: () => {
      const plain = client.withoutTransforms()
      return plain === client ? proxy : proxyOf(hooked, plain)
    }
  }
  const proxy: Client = new Proxy(client, {
    apply: (_, __, parts) => withHooks(hooked(), client(...parts)),
    get: (_, key) => (key === "safe" ? proxy : Object.hasOwn(members, key) ? members[key] : Reflect.get(client, key))
  })
  return proxy
}

const batchWithHooks = (hooked: Hooked, batch: NonNullable<Client["batch"]>, given: ReadonlyArray<Statement>) => {
  const statements = given.map(bareOf)
  return around(hooked, statements, batch(statements))
}

/**
 * Gives the client's proxy, and sets the hook that follows its statements. The client's own `unsafe` gets the hooks too,
 * because `@effect/sql-kysely` and `@effect/sql-drizzle` call nothing else, and may have been given the original.
 */
export const hook = (client: Client, after: Observer | undefined): object => {
  const known = clients.get(client)
  if (known !== undefined) {
    known.after ??= after
    return known.proxy
  }
  const proxy = proxyOf(() => hooked, client)
  const hooked: Hooked = { client, proxy, after }
  clients.set(client, hooked).set(proxy, hooked)
  Object.assign(client, { unsafe: proxy.unsafe })
  return proxy
}
