/**
 * Runs something after each statement of an SQL client. Effect SQL has no such hook, and a client is a function, which
 * cannot be changed in place. So a proxy stands in for it, and uses only its public members.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import { perProcess } from "../../core/model/perProcess.ts"

export interface Statement {
  compile(): readonly [text: string, parameters: ReadonlyArray<unknown>]
}

/** Runs when statements have ended, in success or failure. */
export type Finalizer = (exit: Exit.Exit<unknown, unknown>) => Effect.Effect<void>

/** A function that is called before statements run together, and may give them a finalizer. */
export type Hook = (statements: ReadonlyArray<Statement>, context: Context.Context<never>) => Finalizer | undefined

type Query = Effect.Effect<unknown, unknown, unknown>

interface Client {
  (...parts: ReadonlyArray<unknown>): unknown
  readonly unsafe: (...parts: ReadonlyArray<unknown>) => unknown
  readonly withoutTransforms: () => Client
  readonly batch: (statements: ReadonlyArray<Statement>) => Query
}

export const isClient = (client: unknown): client is Client =>
  Predicate.isFunction(client) && Predicate.hasProperty(client, "unsafe") && "withoutTransforms" in client

/** The clients that have a hook, each with its proxy. Each pair is listed under both of its members. */
const pairs = perProcess("Transaction/proxies", () => new WeakMap<object, readonly [client: object, proxy: object]>())

/** A client and its proxy, if it has one. Other code may hold either of the two. */
export const aliasesOf = (client: object): ReadonlyArray<object> => pairs.get(client) ?? [client]

export const isHooked = (client: object): boolean => pairs.has(client)

/** The key under which a statement with a hook keeps the original statement. */
const originalKey = Symbol.for("effect-ghostdb/Transaction/1/statement")

/** The members of a statement that run it as an effect. */
const runningMembers: ReadonlyArray<unknown> = ["raw", "unprepared", "values", "valuesUnprepared", "withoutTransform"]

const withFinalizer = (hook: Hook, statements: ReadonlyArray<Statement>, query: Query): Query =>
  Effect.withFiber((fiber) => {
    const after = hook(statements, fiber.context)
    return after === undefined ? query : Effect.onExit(query, after)
  })

/** Runs the finalizer once the stream's connection is back in the pool. `Stream.onExit` would run it before that. */
const streamWithFinalizer = (hook: Hook, statement: Statement, rows: Stream.Stream<unknown, unknown>) =>
  Stream.unwrap(
    Effect.withFiber((fiber) => {
      const after = hook([statement], fiber.context)
      return after === undefined ? Effect.succeed(rows) : Effect.as(Effect.addFinalizer(after), rows)
    })
  )

/**
 * Wraps a statement in a proxy that calls the hook however it is run: as an effect, through `runningMembers`, or as a
 * stream. The proxy still works as a fragment of other statements. Any other value is returned as it is.
 */
const withHook = (hook: Hook, value: unknown): unknown => {
  if (!Effect.isEffect(value) || originalKey in value) return value
  // Every effect that an SQL client returns from a template or from `unsafe` is a statement.
  const statement = value as unknown as Statement & { readonly stream: Stream.Stream<unknown, unknown> }
  return new Proxy(withFinalizer(hook, [statement], value), {
    has: (effect, key) => key === originalKey || key in effect || key in statement,
    get: (effect, key) => {
      if (key === originalKey) return statement
      if (key === "stream") return streamWithFinalizer(hook, statement, statement.stream)
      if (key in effect && key !== "toJSON") return Reflect.get(effect, key)
      const member: unknown = Reflect.get(statement, key)
      if (typeof member === "function") return member.bind(statement)
      return runningMembers.includes(key) && Effect.isEffect(member) ? withFinalizer(hook, [statement], member) : member
    }
  })
}

const proxyOf = (hook: Hook, client: Client): Client => {
  const { batch, unsafe } = client
  const members: Record<PropertyKey, unknown> = {
    unsafe: (...parts: ReadonlyArray<unknown>) => withHook(hook, unsafe(...parts)),
    withoutTransforms: () => {
      const plain = client.withoutTransforms()
      return plain === client ? proxy : proxyOf(hook, plain)
    },
    batch: (passed: ReadonlyArray<Statement>) => {
      const statements = passed.map((statement): Statement => Reflect.get(statement, originalKey) ?? statement)
      return withFinalizer(hook, statements, batch(statements))
    }
  }
  const proxy: Client = new Proxy(client, {
    apply: (_, __, parts) => withHook(hook, client(...parts)),
    get: (_, key) => (key === "safe" ? proxy : Object.hasOwn(members, key) ? members[key] : Reflect.get(client, key))
  })
  return proxy
}

/**
 * Gives the client's proxy. The client's own `unsafe` gets the hook too, because `@effect/sql-kysely` and
 * `@effect/sql-drizzle` call nothing else, and may have been given the original.
 */
export const hooked = (client: Client, hook: Hook): object => {
  const known = pairs.get(client)
  if (known !== undefined) return known[1]
  const proxy = proxyOf(hook, client)
  const pair = [client, proxy] as const
  pairs.set(client, pair).set(proxy, pair)
  Object.assign(client, { unsafe: proxy.unsafe })
  return proxy
}
