/**
 * Copies a pool of node-postgres, or a client of postgres.js, so that `PgCache.layer` has connections of its own with
 * the application's settings, and its hits do not queue behind the application's queries.
 */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Drivers from "../../tables/driver/Driver.ts"
import { isListenerOfHook } from "../../tables/driver/Pg.ts"
import { limits, type PoolCopy } from "./Copy.ts"

interface PgPool {
  readonly Client: new (options: object) => object
  readonly options: { readonly max: number; readonly connectionTimeoutMillis?: number; readonly stream?: unknown }
  readonly connect: unknown
  readonly rawListeners: (event: "connect") => ReadonlyArray<(client: object) => void>
}

interface PostgresJs {
  readonly options: { readonly max: number; readonly transform: object }
}

const copyOf = (made: Drivers.Driver, original: PgPool | PostgresJs, end: () => Promise<void>): PoolCopy => {
  const { onLayer, pool } = Drivers.databaseOf(made)
  // On pg, this handles the errors of the copy's idle connections.
  onLayer()
  return { pool, isOriginalSingle: original.options.max === 1, close: Effect.ignore(Effect.tryPromise(end)) }
}

/** pg exports the class `BoundPool`, which dd-trace patches. It extends that of pg-pool, which has `totalCount`. */
const isOfPg = (prototype: object): boolean =>
  Object.hasOwn(prototype, "totalCount") || prototype.constructor.name === "BoundPool"

/** The prototype of pg's own class. A subclass may take other arguments. */
const baseOf = (pool: object): (object & { readonly connect?: unknown }) | null => {
  const prototype: object | null = Object.getPrototypeOf(pool)
  return prototype === null || isOfPg(prototype) ? prototype : baseOf(prototype)
}

/** A pool whose `connect` was replaced is not copied, since that method may do anything to a connection. */
const ofPgPool = (pool: PgPool, size: number): PoolCopy | undefined => {
  const base = baseOf(pool)
  if (base === null || base.connect !== pool.connect) return undefined
  const { connectionTimeoutMillis, stream } = pool.options
  const options = {
    ...pool.options,
    // Each client is made as the pool makes its own, so it has the hidden secrets, also after they were replaced.
    Client: function Client() {
      return new pool.Client(pool.options)
    },
    max: size,
    min: 0,
    maxLifetimeSeconds: limits.lifetime,
    connectionTimeoutMillis: connectionTimeoutMillis || limits.connect * 1000,
    // This calls `unref`, which a stream of the user's may lack.
    allowExitOnIdle: stream === undefined
  }
  const made = Reflect.construct(base.constructor, [options])
  // The application's listeners often set the `search_path` or the role, so they run for the copy too. Left out are
  // this package's own, and those added by `once` (which have a member `listener`): they are for the original pool.
  made.on("connect", (client: object) => {
    for (const listener of pool.rawListeners("connect"))
      if (!isListenerOfHook(listener) && !("listener" in listener)) listener.call(pool, client)
  })
  return copyOf(made, pool, () => made.end())
}

const importPostgresJs = async () => {
  // A bundler accepts a missing package only in a `try`.
  try {
    return (await import("postgres")).default
  } catch {
    return undefined
  }
}

/** Given the options of a client, postgres.js takes them as they are. It makes its client for `listen` in that way. */
const ofPostgresJs = async (client: PostgresJs, size: number): Promise<PoolCopy | undefined> => {
  const postgres = await importPostgresJs()
  if (postgres === undefined) return undefined
  // The copy inherits from the client's options, so that it sees a password that is replaced later.
  const options = Object.assign(Object.create(client.options), {
    max: size,
    min: 0,
    max_lifetime: limits.lifetime,
    unref_sockets: true,
    // If a connection with pipelined queries drops, PgBouncer before 1.21 gives their replies to another client.
    // Version 3 does not count the running query.
    max_pipeline: "batch" in client ? 1 : 0,
    // The driver writes to these two, so the copy needs its own.
    parameters: {},
    shared: { retries: 0, typeArrayMap: {} },
    // The layer sends and reads only texts.
    fetch_types: false,
    types: {},
    transform: { ...client.options.transform, column: {}, value: {}, row: {} },
    no_subscribe: true,
    // The application's callbacks are about its own connections.
    debug: false,
    onclose: undefined,
    onparameter: undefined,
    onnotice: () => {}
  })
  const made = postgres(options)
  // The package that is found here may be of another version than the client. Only version 4 has `batch`.
  return "batch" in made === "batch" in client ? copyOf(made, client, () => made.end({ timeout: 1 })) : undefined
}

const has = <A>(driver: unknown, name: string): driver is A => Predicate.hasProperty(driver, name)

/**
 * Copies the driver itself, and not its proxy from `PgCache.driver`. There is no copy of a `Client` of pg, which
 * forgets a password's function.
 */
export const of = (driver: object, size: number): Effect.Effect<PoolCopy | undefined> =>
  Effect.tryPromise(async () => {
    if (has<PgPool>(driver, "totalCount")) return ofPgPool(driver, size)
    return has<PostgresJs>(driver, "reserve") ? ofPostgresJs(driver, size) : undefined
  }).pipe(Effect.orElseSucceed(() => undefined))
