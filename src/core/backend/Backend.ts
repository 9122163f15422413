/**
 * The interface between the cache layer and whatever holds its entries. Nodes and Redis implement it, middleware turns
 * one back end into another, and `Service.ts` derives the public service from it. Its main callers are **stores**, the
 * typed caches that users define, which load missing values.
 *
 * - A **fence** is a token that is taken before a load, so that the server can refuse the value if its key was written
 *   meanwhile.
 * - A **tag version** is a small entry that is replaced when its tag expires, which ends all entries that have recorded
 *   the old one.
 * - A **near cache** is middleware that answers from this process's memory. A **consistent** one first has the servers
 *   confirm that they have reported all earlier writes.
 * - A **wrapper** is a service that a user has written around a client, as in `{ ...client, get }`.
 */
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import type * as Answer from "../model/Answer.ts"
import type { Fence, Purpose } from "../model/Fence.ts"
import type { Fault, KeyError, NoMoreServers } from "../model/GhostDBError.ts"
import type { DataCommands, DeleteResult, GhostDBService } from "../model/GhostDBService.ts"
import type { IdempotencyKey } from "../model/IdempotencyKey.ts"
import type { Json } from "../model/Json.ts"
import type { Counter } from "../model/RateLimitProtocol.ts"
import type { Ttl } from "../model/Ttl.ts"
import type { Reply } from "../model/Wire.ts"
import type { ClientContext } from "./ClientContext.ts"

/**
 * The name under which all copies of the package in a process find a service's back end. A change of the interface
 * takes the next number, so that another release treats the service as one that a user has written.
 */
export const version = "Backend/3"

/**
 * The commands of a back end that take keys. A command on many keys gives one result for each key, in the order of the
 * keys, and never fails as a whole.
 */
export interface Commands {
  /** Reads one key. This is the hot path, which is why it does not go through {@link getMany}. */
  readonly get: (key: string, options?: ReadOptions) => Effect.Effect<Read, CommandError>
  readonly getMany: (keys: ReadonlyArray<string>, options?: ReadManyOptions) => Results<Read>
  readonly put: (entries: ReadonlyArray<Entry>, options?: WriteOptions) => Results<Answer.Written>
  readonly add: (entries: ReadonlyArray<Entry>, options?: WriteOptions) => Results<Answer.Written>
  readonly delete: (keys: ReadonlyArray<string>, options?: WriteOptions) => Results<DeleteResult>
  /**
   * Takes a fence for each key that is about to be loaded. A server without fences gives undefined, and one that does
   * not answer gives `Fence.broken`, which no put passes. With `isExact`, entries carry their own expiry, so the server
   * may keep an old entry until the load is over.
   */
  readonly fences: (
    keys: ReadonlyArray<Located>,
    isExact: boolean,
    options?: FenceOptions
  ) => Effect.Effect<ReadonlyArray<Fence | undefined>>
  /** Says for each fence whether its key is still unwritten. The answer is false if the server cannot tell. */
  readonly holds: (fenced: ReadonlyArray<Fenced>, options?: Options) => Effect.Effect<ReadonlyArray<boolean>>
  /**
   * Releases fences that no `put` has used, so that a server which stores something for each fence, as Redis does, can
   * remove it. Each fence may be released only once. It does not wait for the servers, and other loads of the keys keep
   * their fences.
   */
  readonly release: (unused: ReadonlyArray<Fenced>) => Effect.Effect<void>
  /** Counts a rate limit on the server. An outage is always an error. A wrapper lacks this: it may rename keys. */
  readonly count: Counter | undefined
}

export interface Fenced {
  readonly key: string
  readonly fence: Fence
}

export interface Backend extends Commands {
  /** The state of the client, such as its scope and listeners, which all its middleware shares. */
  readonly context: ClientContext
  readonly admin: Admin
  /** True if an outage is answered with a miss or a dropped write, unless a command is `strict`. */
  readonly failsOpen: boolean
  /** The back end without the middleware that a store has added, such as a read timeout. */
  readonly base?: Backend | undefined
  /** Names the server of a key, and says for how many milliseconds the server keeps the entry, if it knows. */
  readonly locate?:
    | ((key: string) => Effect.Effect<{ readonly server: string; readonly keptFor: number | undefined }>)
    | undefined
  /** Opens more connections to the nodes for long polls, since commands must not queue behind a long poll. */
  readonly connect?:
    | ((limits: {
        attemptTimeout: number
        maxReplyBytes: number
      }) => Effect.Effect<LongPollConnections, never, Scope.Scope>)
    | undefined

  // Near caches

  /** True if a read may be answered from this process, unless it is `fresh`. */
  readonly isNear: boolean
  /** True if the outermost near cache has `shareValues`. */
  readonly sharesValues?: boolean | undefined
  /** The entry that the near cache holds for a key. It is synchronous, which saves the reader a step of its fiber. */
  readonly peek?: ((key: string, caller?: Fiber.Fiber<unknown, unknown>) => Read | undefined) | undefined
  readonly memory?: Memory | undefined

  // Wrappers

  /** Whether a user's wrapper has been seen to replace a value, as by encrypting it. Such values are not shared. */
  readonly rewritesValues?: (() => boolean) | undefined
  /**
   * Set if the commands go through a wrapper, and leads to the back end of the client that it has copied:
   *
   * - In wrapper → client, that is `spreads`, after the spread in `{ ...client, get }`.
   * - In near cache → wrapper → client, it is `beneath`, since the near cache may answer differently from that client.
   */
  readonly wrapper?: { readonly spreads: Backend | undefined; readonly beneath?: Backend | undefined } | undefined

  // What the servers can do

  /**
   * Whether a load currently needs a separate round trip to get its fence, and the server is known to give one. This is
   * the case on Redis, where a fence is a lease.
   */
  readonly takesLeases?: (() => boolean) | undefined
  /**
   * Whether the server can currently derive so many new tag versions from the old ones (see `inheritsUntil`), which
   * saves reading those first. A wrapper lacks this, since it may replace values.
   */
  readonly derivesVersions?: ((count: number) => boolean) | undefined
  /**
   * Whether one server currently carries out the entries of a `put` in their order, as a single Redis does. If trouble
   * changes that order, the write's `onReordered` is called.
   */
  readonly keepsOrder?: (() => boolean) | undefined
  /** Whether the key's server may be one without fences. A wrapper knows that only once it has written. */
  readonly mayLackFences?: ((key: string) => boolean) | undefined
  /**
   * Whether a write of the key may leave the key's version: the tag version beside it, which entries that were computed
   * from the key record. Redis and this package's nodes remove that themselves.
   */
  readonly leavesVersion?: ((key: string) => boolean) | undefined
}

/** A near cache's memory, in which a store finds an entry and the versions of its tags in one synchronous step. */
export interface Memory {
  /** Only a consistent near cache heeds the option `trustsMemory`. */
  readonly isConsistent: boolean
  /** Whether memory may answer the running fiber now, only after {@link confirm}, or not at all, as inside a load. */
  readonly accessOf: (caller: Fiber.Fiber<unknown, unknown>) => "open" | "unconfirmed" | "closed"
  /**
   * Waits for the servers to confirm that they have reported all earlier writes, and says whether they have.
   * `readTimeout` is in milliseconds.
   */
  readonly confirm: (readTimeout: number | undefined) => Effect.Effect<boolean>
  /** The time of the near cache's monotonic clock. */
  readonly now: () => number
  /** What is held for a key at that time. A held answer is never changed, only replaced. */
  readonly find: (key: string, now: number) => HeldRead | undefined
  /** Gives a quick check of whether keys that {@link find} has just found are still held unchanged. */
  readonly watch: (keys: ReadonlyArray<string>) => Watch
  /** Attaches a store's own data to a held entry, as its member `kept`, if there is room for so many bytes. */
  readonly keep: (key: string, kept: object, bytes: number) => void
  /** Counts keys as hits, which {@link find} does not do. */
  readonly served: (keys: number) => void
}

/** Whether memory still has the same answer objects for the watched keys. The call counts as a use of the keys. */
export type Watch = (now: number) => boolean

/**
 * An answer that may come from a near cache's memory. It then has `isHeld`, unlike one that a server has just sent.
 * `kept` caches what a store has derived from the entry, such as a parsed tag version.
 */
export type HeldRead = ((Hit & { kept?: object | undefined }) | Miss) & { readonly isHeld?: true | undefined }

/** The members of the public service that take no key. */
export type Admin = Omit<GhostDBService, keyof DataCommands>

export interface Options {
  /** An outage is an error even if the back end fails open, because the caller has to know of it. */
  readonly strict?: boolean | undefined
  /** The command is part of a read, and fails once its server has been silent for this many milliseconds. */
  readonly readTimeout?: number | undefined
  /**
   * In near cache → wrapper → client, this maps the client's back end to the one that gets the wrapper's commands. In
   * this way, the near cache can answer in the client's place.
   */
  readonly beneathWrapper?: ((client: Backend) => Backend) | undefined
}

export interface FenceOptions extends Options {
  /**
   * Asks for a fence on an empty key that only an unconditional `put` or `add` voids. A later removal with it thus ends
   * a value that was loaded, but not one that was put. It leaves nothing under the key.
   */
  readonly isWatch?: boolean | undefined
}

export interface ReadOptions extends Options {
  /** The caller needs the latest value, so the read bypasses near caches and goes to the leader of a raft cluster. */
  readonly fresh?: boolean | undefined
  /** The read bypasses near caches too, but any member of a raft cluster may answer it, unlike a `fresh` one. */
  readonly skipsMemory?: boolean | undefined
  /** A near cache holds the value for at most this many milliseconds. A store passes its TTL here. */
  readonly holdFor?: number | undefined
  /** For values that carry their own expiry: gives it to a near cache, in milliseconds since 1970. */
  readonly expiryOf?: ((value: Json) => number) | undefined
  /** A hit says how long its entry has left, provided that the server can tell. */
  readonly withTimeLeft?: boolean | undefined
}

export interface ReadManyOptions extends ReadOptions {
  /** A back end may call this with results that arrive early, so that a slow node holds up only its own keys. */
  readonly onResult?: ((index: number, result: KeyResult<Read>) => void) | undefined
  /**
   * Says whether a key is a guess: a key that the caller prefetches and can do without. A back end may leave such keys
   * unread if their server is slow.
   */
  readonly isGuess?: ((key: string) => boolean) | undefined
  /**
   * The keys are tag versions, which the caller compares with an entry, and records in the next one if it has to load.
   * They must be current, so a consistent near cache answers only from confirmed memory (`isHeld`), or from a request
   * of this very read.
   */
  readonly trustsMemory?: boolean | undefined
  /** Says for which keys the caller can do without `withTimeLeft`, which costs Redis a command for each. */
  readonly knowsTimeLeft?: ((key: string) => boolean) | undefined
}

export interface WriteOptions extends Options {
  /**
   * Set if the write is a fill, which stores the result of a load. Such a write ends a load, so it does not cancel the
   * loads in flight as other writes do.
   */
  readonly fill?: FillKind | undefined
  /** The write does not remove its keys' versions (see `leavesVersion`), since its caller changes those itself. */
  readonly keepsVersions?: boolean | undefined
  /**
   * Tells nodes that a `replace` stores a user's value, or removes only a loaded one. Default: it stores a loaded
   * value.
   */
  readonly purpose?: Purpose | undefined
  /** The time of the monotonic clock from which the deadline counts. It is set if the caller has already waited. */
  readonly startedAt?: number | undefined
  /** Called if a back end that fails open hides an outage, and so answers a write that no server has confirmed. */
  readonly onDropped?: (() => void) | undefined
  /** Called if a back end that `keepsOrder` may have stored an entry of a `put` after a later one, as with a retry. */
  readonly onReordered?: (() => void) | undefined
  /**
   * Set by a gateway that passes on a client's write of one key, so that the server recognizes that client's repeats.
   * Its time is by this process's clock.
   */
  readonly idempotencyKey?: IdempotencyKey | undefined
  /**
   * Gives the value for a retry, in the place of the entry's own, which an earlier attempt may have stored. A server
   * that recognizes the retry keeps the earlier value.
   */
  readonly valueForRetry?: ((value: unknown) => unknown) | undefined
  /**
   * Tells a back end that `derivesVersions` that a `put` replaces tag versions. The server dates each after the old
   * one, and keeps it at least as long as it would have kept the old one, up to this time in milliseconds since 1970.
   * If it cannot do so, it stores nothing, and the answer is `REFUSED`.
   */
  readonly inheritsUntil?: number | undefined
}

/**
 * Why a loaded value is stored. A `"load"` follows a miss. A `"replace"` is a write that the user has asked for, as
 * with `refresh`: the server can refuse it like a `"load"`, but if it is stored, it voids the fences of other loads of
 * the key.
 */
export type FillKind = "load" | "replace"

/** An entry to store. Its value is JSON. */
export interface Entry {
  readonly key: string
  readonly value: unknown
  /**
   * With 0, nothing is stored. That makes a `put`, which needs a `fence` for it, a conditional removal. An `add` then
   * says whether the key is free, and voids the fences of a free key.
   */
  readonly ttl: Ttl
  /** If this is set, the entry is stored only if its key has not been written since the fence was taken. */
  readonly fence?: Fence | undefined
}

/** The clients and keys that a read has really reached. A wrapper may rename a key, or send it to another client. */
export interface Origin {
  /**
   * A text that identifies the origin: two reads of one key concern the same entry if their origins have the same name.
   * The name is empty for a direct read, whose key and client were not changed.
   */
  readonly name: string
  /** Each client that the read has asked, with the key that it has asked for. */
  readonly places: ReadonlyArray<{ readonly backend: Backend; readonly key: string }>
  /** Set if it is uncertain which entry the key stands for. Two origins with the same `name` may then still differ. */
  readonly doubt?: Doubt | undefined
}

/**
 * Why a read through a wrapper does not show which entry its key stands for. An `"unknown"` entry is kept where this
 * package cannot see it, so only another read can tell whether somebody's load has filled it. A `"bypassed"` entry
 * belongs to a wrapper that has not asked its client, so no load will fill it.
 */
export type Doubt = "unknown" | "bypassed"

/** A key, with the origin of its last read if that went through a wrapper. */
export interface Located {
  readonly key: string
  readonly origin?: Origin | undefined
}

/**
 * A near cache that shares decoded values adds this to each entry, and the store that reads the entry fills it in, so
 * that it is not decoded at each hit.
 */
export interface Decoded {
  /** The identity of the store that has decoded `value`. Other stores must not use the value. */
  store: object | undefined
  value: unknown
  /** Counts a value towards the near cache's memory, and says whether it fits. */
  readonly makeRoom: (value: unknown) => boolean
}

export type Hit = Answer.Hit & Pick<Located, "origin"> & { readonly decoded?: Decoded | undefined }
/**
 * A miss has `isOutage` if no server has answered and the back end fails open. It has `isUnread` if the key was
 * optional (see `isGuess`) and the read has stopped waiting for it.
 */
export type Miss = Answer.Miss &
  Pick<Located, "origin"> & { readonly isOutage?: boolean | undefined; readonly isUnread?: boolean | undefined }
export type Read = Hit | Miss

export type CommandError = NoMoreServers | KeyError

/**
 * The result for one key.
 *
 * @category models
 * @since 0.1.0
 */
export type KeyResult<A> = Result.Result<A, NoMoreServers | KeyError>

export type Results<A> = Effect.Effect<ReadonlyArray<KeyResult<A>>>

/** The part of `Transport.Connections` that a long poll needs. */
export interface LongPollConnections {
  readonly post: (node: string, command: string, body: string, deadline: number) => Effect.Effect<Reply, Fault>
  readonly release: (node: string) => Effect.Effect<void>
  /** True for the nodes of a test, which cannot fall silent unnoticed, and whose clock may stand still. */
  readonly isInProcess?: boolean | undefined
}
