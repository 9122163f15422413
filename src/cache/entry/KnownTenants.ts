/**
 * Tells a write outside any namespace which tenants may have loaded its key. No server can list keys, so each store
 * without the option `namespace` has a {@link TenantList} there:
 *
 * 1. Acme's first load puts Acme on the list, and then reads its row.
 * 2. A job in another process changes the row, and then reads the list. It finds Acme, and ends Acme's entry.
 *
 * If the job does not find Acme, the load has read the new row. Hits never ask for the list, and the writes of a
 * program without tenants ask once in five seconds. Clients in one process, as in a test, share their copy instead.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as Outage from "../../core/backend/Outage.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as WithReadTimeout from "../../core/backend/WithReadTimeout.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Owners from "../context/Owners.ts"
import * as Fill from "../flight/Fill.ts"
import * as Lock from "../flight/Lock.ts"
import * as DeadOwners from "../partitions/DeadOwners.ts"
import * as TenantList from "./TenantList.ts"

const day = 86_400_000

/** For so many milliseconds, a client goes by what its last read of a list has shown. Tests on the real clock raise it. */
export const limits = { maxAge: 5000 }

/** A write leaves the list to a retry if its server is silent for this many milliseconds. */
const readTimeout = 500

/** How often the write of a list is tried while others write it. */
const attempts = 5

/**
 * How clients take turns on a server without fences. The first polls do not wait, since the holder is often the client
 * itself, whose release is on its way.
 */
const turns: Lock.LockSettings = {
  lease: 1000,
  wait: 2000,
  poll: Schedule.concat(Schedule.recurs(10), Schedule.jittered(Schedule.spaced("10 millis")))
}

/** A program may make a store for each of its users. */
const mostStores = 1000

/** The back end that has the lists, beneath a user's wrapper, which may rename keys for each caller. */
const serverOf = (backend: Backend): Backend | undefined => {
  const { context, wrapper } = backend
  if (context.isInProcess === true || context.isOff === true) return undefined
  const inner = wrapper?.spreads ?? wrapper?.beneath
  return wrapper === undefined ? backend : inner && serverOf(inner)
}

/** Runs the write of a list under its lock, or without it if the lock cannot be had. */
const locked = <A>(backend: Backend, key: string, write: Effect.Effect<A>): Effect.Effect<A> =>
  Lock.withLock({
    backend,
    key,
    options: turns,
    lookup: Effect.succeedNone,
    compute: () => write,
    onOutage: () => Effect.void
  }).pipe(Effect.catch(() => write))

/** The tenants of a store. With an `outage`, there may be more. */
export interface Names {
  readonly names: ReadonlyArray<Owners.Owner>
  readonly outage?: NoMoreServers | undefined
}

/** What a client knows of one store's tenants. */
export class KnownTenants {
  /** The key of the list on the server. Without one, the client knows only its own tenants. */
  readonly #key: string | undefined
  readonly #turns = Semaphore.makeUnsafe(1)
  /** The client's own tenants, and all that it has read. So any client can restore a list that the server has lost. */
  #all = TenantList.empty
  #stored = TenantList.empty
  /** When the list was last asked for, and when that has last failed, by the monotonic clock. */
  #askedAt = -Infinity
  #failedAt = -Infinity
  /** When the look that follows the latest loads is due. */
  #looksAt = -Infinity
  /** Whether a server has ever answered a read of the list. */
  #isRead = false

  constructor(key: string | undefined) {
    this.#key = key
  }

  get hasAny(): boolean {
    return this.#all.size > 0
  }

  /** Whether some tenants are not listed by name, so that no write can reach them. */
  hasUnnamed(now: number): boolean {
    return (this.#all.get(Owners.everybody) ?? 0) > now
  }

  /** Whether a write has to call {@link names} although the client knows no tenant. */
  isOutdated(backend: Backend, clock: Clock.Clock): boolean {
    if (this.#key === undefined || serverOf(backend) === undefined) return false
    return !this.#isRead || Fibers.now(clock) >= this.#askedAt + limits.maxAge
  }

  /**
   * A client that has seen the store without tenants goes by that in an outage. Otherwise each write of a program without
   * tenants would wait for a retry, and crowd out those that are needed. A fallback node lacks the names from before.
   */
  names(backend: Backend): Effect.Effect<Names> {
    const [server, key] = [serverOf(backend), this.#key]
    const names = () => [...this.#all.keys()].filter(Owners.isTenant)
    if (server === undefined || key === undefined) return Effect.sync(() => ({ names: names() }))
    return Effect.map(this.#read(WithReadTimeout.within(server, readTimeout), key), ({ outage }) => ({
      names: names(),
      outage: this.hasAny || !this.#isRead ? (outage ?? DeadOwners.outageOf(server, key)) : undefined
    }))
  }

  /** Lists a tenant whose load is about to read its source, for an entry that lives so many milliseconds. */
  add(backend: Backend, tenant: Owners.Owner, lifetime: number, clock: Clock.Clock): Effect.Effect<void> | undefined {
    const now = clock.currentTimeMillisUnsafe()
    // One day is for a TTL that depends on the value, and a second one spares writes.
    const until = now + Math.min(lifetime, 365 * day) + day
    if (!TenantList.covers(this.#all, tenant, until))
      this.#all = TenantList.merge(this.#all, new Map([[tenant, until + day]]), now)
    const [server, key] = [serverOf(backend), this.#key]
    if (server === undefined || key === undefined) return undefined
    watchFlushes(server.context)
    const isDone = () =>
      TenantList.covers(this.#stored, tenant, until) || Fibers.now(clock) < this.#failedAt + limits.maxAge
    if (!isDone()) {
      const listed = Effect.suspend(() => (isDone() ? Effect.void : this.#sync(server, key)))
      const inTurn = server.context.isolatesCallers ? listed : this.#turns.withPermits(1)(listed)
      return Effect.flatMap(inTurn, () => this.#lookLater(server, key, clock) ?? Effect.void)
    }
    if (Fibers.now(clock) < this.#askedAt + limits.maxAge) return this.#lookLater(server, key, clock)
    this.#askedAt = Fibers.now(clock)
    return Effect.uninterruptible(server.context.forkWrite(this.#sync(server, key)))
  }

  flushed(): void {
    this.#stored = TenantList.empty
  }

  /** Has one look follow the loads that have gone by the last one, since another client may have flushed the list. */
  #lookLater(server: Backend, key: string, clock: Clock.Clock): Effect.Effect<void> | undefined {
    const { forkWrite, isolatesCallers, scope } = server.context
    if (scope === undefined || isolatesCallers || Fibers.now(clock) < this.#looksAt) return undefined
    this.#looksAt = this.#askedAt + limits.maxAge
    const look = Effect.andThen(Fibers.sleepUntil(clock, this.#looksAt), forkWrite(this.#sync(server, key)))
    return Effect.asVoid(Fibers.forkIn(scope)(look))
  }

  /** Reads the server's list, and says whether it is known to lack something. */
  #read = Effect.fnUntraced(function* (this: KnownTenants, server: Backend, key: string) {
    const clock = yield* Clock.Clock
    this.#askedAt = Fibers.now(clock)
    const [read] = yield* server.getMany([key], { fresh: true, strict: true, holdFor: 0 })
    this.#askedAt = Fibers.now(clock)
    const found = read && Result.getOrUndefined(read)
    const outage = read !== undefined && Outage.isOutageResult(read) ? read.failure : undefined
    this.#isRead ||= outage === undefined
    if (found === undefined) {
      this.#failedAt = this.#askedAt
      return { isLacking: false, outage }
    }
    const stored = found._tag === "Hit" ? TenantList.fromJson(found.value) : TenantList.empty
    this.#stored = stored
    this.#all = TenantList.merge(stored, this.#all, clock.currentTimeMillisUnsafe())
    const isLacking = this.#all.entries().some(([tenant, until]) => !TenantList.covers(stored, tenant, until))
    return { isLacking, outage }
  })

  /** Gives the server all tenants that the client knows. The write is fenced or locked, or it could drop another client's. */
  #sync = Effect.fnUntraced(function* (this: KnownTenants, server: Backend, key: string) {
    const clock = yield* Clock.Clock
    const write = Effect.fnUntraced({ self: this }, function* (fill: Fill.Fill) {
      if (!(yield* this.#read(server, key)).isLacking) return undefined
      const all = this.#all
      const ttl = ttlForServer(Math.max(...all.values()) - clock.currentTimeMillisUnsafe())
      const answer = (yield* fill.store([{ key, value: TenantList.toJson(all), ttl }], { strict: true })).get(key)
      const written = answer && Result.getOrUndefined(answer)
      if (written === "STORED") this.#stored = all
      else if (written !== "REFUSED") this.#failedAt = Fibers.now(clock)
      return written
    })
    if (!(yield* this.#read(server, key)).isLacking) return
    const fenced = Fill.run(server, [{ key }], { kind: "replace", isExact: false }, write)
    const guarded = server.mayLackFences?.(key) === true ? locked(server, key, fenced) : fenced
    for (let attempt = 0; attempt < attempts; attempt++) if ((yield* guarded) !== "REFUSED") return
    this.#failedAt = Fibers.now(clock)
  })
}

const stores = new WeakMap<object, Lru<string, KnownTenants>>()

const storesOf = (context: ClientContext.ClientContext) =>
  stores.getOrInsertComputed(context.cluster ?? context, () => new Lru(mostStores))

const watchFlushes = ClientContext.slot((context) =>
  context.writeListeners.push({
    beforeWrite: () => undefined,
    beforeFlush: () => {
      for (const [, known] of storesOf(context)) known.flushed()
    }
  })
)

/** Names the entries that one kind of write ends. It is equal for all objects of a store, in all processes. */
export interface Family {
  readonly name: string
  /** True if another client can end its loaded entries by key, and so needs the list on the server. */
  readonly isListed: boolean
}

export const of = (context: ClientContext.ClientContext, { isListed, name }: Family): KnownTenants => {
  const all = storesOf(context)
  const found = all.use(name)
  if (found !== undefined) return found
  const known = new KnownTenants(isListed ? ReservedKeys.tenants(name) : undefined)
  all.set(name, known)
  return known
}

/** Lists the tenant of a load, or of a key that a load follows. The load must not read on before the result has run. */
export const listTenant = (
  { backend, entries }: { readonly backend: Backend; readonly entries: { family?: Family | undefined; owner: string } },
  { lifetime }: { readonly lifetime: number },
  clock: Clock.Clock
): Effect.Effect<void> | undefined =>
  entries.family !== undefined && Owners.isTenant(entries.owner)
    ? of(backend.context, entries.family).add(backend, entries.owner, lifetime, clock)
    : undefined
