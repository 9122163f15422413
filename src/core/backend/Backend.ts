/**
 * The interface between the cache layer and whatever stores its entries. Nodes and Redis implement it, middleware such
 * as the near cache turns one back end into another, and `Service.ts` derives the public service from it.
 *
 * A back end and the stores that use it may come from different copies of the package, as in a workspace with two
 * versions. So members may only be added, as optional ones. Any other change takes the next {@link version}.
 */
import type * as Effect from "effect/Effect"
import type * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type * as Answer from "../model/Answer.js"
import type { Fence } from "../model/Fence.js"
import type { Fault, KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { DataCommands, DeleteResult, GhostDBService } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import type { Counter } from "../model/RateLimitProtocol.js"
import type { Ttl } from "../model/Ttl.js"
import type { Reply } from "../model/Wire.js"
import type { ClientContext } from "./ClientContext.js"

export const version = "Backend/1"

/** What a back end does with keys. A command on many keys answers in their order, and never fails as a whole. */
export interface Commands {
  /** Reads one key. This is the hot path, which is why it does not go through {@link getMany}. */
  readonly get: (key: string, options?: ReadOptions) => Effect.Effect<Read, CommandError>
  readonly getMany: (keys: ReadonlyArray<string>, options?: ReadManyOptions) => Results<Read>
  readonly put: (entries: ReadonlyArray<Entry>, options?: WriteOptions) => Results<Answer.Written>
  readonly add: (entries: ReadonlyArray<Entry>, options?: WriteOptions) => Results<Answer.Written>
  readonly delete: (keys: ReadonlyArray<string>, options?: WriteOptions) => Results<DeleteResult>
  /**
   * Takes a fence for each key that is about to be loaded. A server without fences gives undefined, and a server that
   * does not answer gives `Fence.broken`, which no put passes. With `isExact`, entries carry their own expiry, so the
   * server may keep an old entry until the load is over.
   */
  readonly fences: (
    keys: ReadonlyArray<Located>,
    isExact: boolean,
    options?: Options
  ) => Effect.Effect<ReadonlyArray<Fence | undefined>>
  /** Says for each fence whether its key is still unwritten. The answer is false if the server cannot tell. */
  readonly holds: (fenced: ReadonlyArray<Fenced>, options?: Options) => Effect.Effect<ReadonlyArray<boolean>>
  /**
   * Gives back fences that no `put` has used, each once, for servers that keep something for a fence. It does not wait
   * for the servers, and other loads of the keys keep their fences.
   */
  readonly release: (unused: ReadonlyArray<Fenced>) => Effect.Effect<void>
  /**
   * Counts a rate limit on the server. An outage is always an error. A wrapper lacks this command, since it may rename
   * keys.
   */
  readonly count?: Counter | undefined
}

/**
 * The commands with none left out. A new command is optional in {@link Commands}, because a back end of another copy of
 * the package may lack it. Back ends and middleware of this copy have this type, so the compiler makes each of them say
 * what it does with every command.
 */
export type EveryCommand = { readonly [Name in keyof Required<Commands>]: Commands[Name] }

/** A key with the fence that was taken for it. */
export interface Fenced {
  readonly key: string
  readonly fence: Fence
}

export interface Backend extends Commands {
  /** All back ends of one client share this, whatever middleware they have. */
  readonly context: ClientContext
  readonly admin: Admin
  /** True if an outage is answered with a miss or a dropped write, unless a command is `strict`. */
  readonly failsOpen: boolean
  /** True if a read may be answered from this process, unless it is `fresh`. */
  readonly isNear: boolean
  /**
   * This is set if the commands go through a service that a user has written. If the service was made as
   * `{ ...client, get }`, `spreads` is the back end of that client.
   */
  readonly wrapper?: { readonly spreads: Backend | undefined } | undefined
  /** True while a fence takes a round trip of its own, and the server is known to give one. That is so on Redis. */
  readonly takesClaims?: (() => boolean) | undefined
  /** The service's own back end, if a store has put middleware of its own on it. */
  readonly base?: Backend | undefined
  /** A near cache gives the entry that it holds for a key at once, so that its reader needs no step of a fiber. */
  readonly peek?: ((key: string, caller?: Fiber.RuntimeFiber<unknown, unknown>) => Read | undefined) | undefined
  /** Names the server of a key, and says for how many milliseconds the server keeps the entry, if it knows. */
  readonly locate?:
    | ((key: string) => Effect.Effect<{ readonly server: string; readonly keptFor: number | undefined }>)
    | undefined
  /** Opens more connections to the nodes for long polls, since commands must not queue behind a long poll. */
  readonly connect?:
    | ((limits: { attemptTimeout: number; maxReplyBytes: number }) => Effect.Effect<Line, never, Scope.Scope>)
    | undefined
}

/** The members of the public service that take no key. */
export type Admin = Omit<GhostDBService, keyof DataCommands>

export interface Options {
  /** An outage is an error even if the back end fails open, because the caller has to know of it. */
  readonly strict?: boolean | undefined
  /** The command is part of a read, and fails once its server has been silent for this many milliseconds. */
  readonly readTimeout?: number | undefined
  /**
   * If a user's wrapper passes the command on to a client, the command goes to the back end that this function gives
   * for the client's back end. In this way, a near cache above the wrapper answers in the client's place.
   *
   * COMPAT(0.3.0, programs): Only the near cache of a copy of that release reads `isRenamed`.
   */
  readonly beneathWrapper?: ((client: Backend, isRenamed: boolean) => Backend) | undefined
}

export interface ReadOptions extends Options {
  /** The caller needs the latest value, so the read bypasses near caches and goes to the leader of a raft cluster. */
  readonly fresh?: boolean | undefined
  /** A near cache holds the value for at most this many milliseconds. A store passes its TTL here. */
  readonly holdFor?: number | undefined
  /**
   * If values carry their own expiry, this function gives a near cache a value's expiry, in milliseconds since 1970.
   */
  readonly expiryOf?: ((value: Json) => number) | undefined
  /** If this is true, a hit says how long its entry has left, provided that the server can tell. */
  readonly withTimeLeft?: boolean | undefined
}

export interface ReadManyOptions extends ReadOptions {
  /**
   * A back end may call this with results that arrive before the others, so that a slow node holds up only its keys.
   */
  readonly onResult?: ((index: number, result: KeyResult<Read>) => void) | undefined
  /**
   * The caller can do without the keys for which this function returns true, so a back end may leave them unread.
   * `Guesses.ts` says when.
   */
  readonly isGuess?: ((key: string) => boolean) | undefined
}

export interface WriteOptions extends Options {
  /** This is set on the writes of a fill. They end a load, so they do not cancel loads in flight as other writes do. */
  readonly fill?: FillKind | undefined
  /** The deadline counts from this time of the monotonic clock, if the caller has already used some of it. */
  readonly startedAt?: number | undefined
  /** A back end that fails open calls this if it answers for a write that no server has confirmed. */
  readonly onDropped?: (() => void) | undefined
}

/**
 * A `"load"` stores what a read has missed. A `"replace"` is a write of the user's, such as `refresh`: it can be
 * refused as a load can, and if it is stored it breaks the fences of other loads.
 */
export type FillKind = "load" | "replace"

/** An entry to store. Its value is JSON. */
export interface Entry {
  readonly key: string
  readonly value: unknown
  readonly ttl: Ttl
  /**
   * With a fence, a `put` stores the entry only if its key was not written since. The same holds for an `add` on a
   * node.
   */
  readonly fence?: Fence | undefined
}

/** A user's wrapper may rename a key or send it to another client. An origin says where a read really went. */
export interface Origin {
  /** Two reads of one key are about the same entry if their names are equal. A direct read has the empty name. */
  readonly name: string
  readonly places: ReadonlyArray<{ readonly backend: Backend; readonly key: string }>
  /** This is set if the read does not show which entry its key stands for. Equal names then prove nothing. */
  readonly doubt?: Doubt | undefined
}

/**
 * An `"unknown"` entry is kept where this package cannot see it, so only another read can tell whether somebody's load
 * has filled it. A `"bypassed"` entry belongs to a wrapper that has not asked its client, so no load will fill it.
 */
export type Doubt = "unknown" | "bypassed"

/** A key, with the origin of its last read if that went through a wrapper. */
export interface Located {
  readonly key: string
  readonly origin?: Origin | undefined
}

/** A near cache that shares decoded values gives each entry this slot, which the store that reads it fills. */
export interface Decoded {
  /** The value belongs to the store with this identity. */
  store: object | undefined
  value: unknown
}

export type Hit = Answer.Hit & Pick<Located, "origin"> & { readonly decoded?: Decoded | undefined }
/**
 * A miss has `isOutage` if no server has answered and the back end fails open. It has `isUnread` if its key was a guess
 * that the read has given up.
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
export type KeyResult<A> = Either.Either<A, NoMoreServers | KeyError>

export type Results<A> = Effect.Effect<ReadonlyArray<KeyResult<A>>>

/** The part of `Transport.Connections` that a long poll needs. */
export interface Line {
  readonly post: (node: string, command: string, body: string, deadline: number) => Effect.Effect<Reply, Fault>
  readonly release: (node: string) => Effect.Effect<void>
  /** True for the nodes of a test, which cannot fall silent unnoticed, and whose clock may stand still. */
  readonly isInProcess?: boolean | undefined
}
