/**
 * A program of the model: servers, stores, clients, what the clients do and when, and what goes wrong meanwhile. It is
 * plain JSON, and every optional member may be left out, so that a failing program can be shrunk by removing its parts.
 * All times are milliseconds.
 */

export interface Program {
  /** What a program that is kept shows. */
  readonly name?: string
  readonly seed: number
  readonly server: ServerPlan
  /** Two tenants share the servers. Each has a wrapper that renames keys, or one wrapper reads the tenant from the fiber. */
  readonly tenants?: "by wrapper" | "by fiber"
  /** Each store with tags has ten more, which nobody expires. A near cache confirms so many, and reads fewer again. */
  readonly hasManyTags?: true
  /** A load of one store reads only later stores, so that no value is made of itself. */
  readonly stores: ReadonlyArray<StorePlan>
  readonly clients: ReadonlyArray<ClientPlan>
  readonly steps: ReadonlyArray<Step>
  readonly troubles: ReadonlyArray<Trouble>
}

/** `"memory"` and `"off"` stand for `GhostDBMemory` and `GhostDBOff`. A program on them has one client. */
export const serverKinds = ["nodes", "production", "redis", "memory", "off"] as const

export interface ServerPlan {
  readonly kind: (typeof serverKinds)[number]
  /** There are three nodes instead of one. */
  readonly isCluster?: true
  /** The user of Redis lacks the right to ask for `INFO`. */
  readonly refusesInfo?: true
  /** A proxy in front of Redis sends a `GET` for each key of an `MGET`. */
  readonly splitsGets?: true
}

/** The options of a store, as data. `stores.ts` makes the real ones of them. */
export interface StorePlan {
  /** It is a `GhostDB.store`, and its cached functions come from `memoize`. */
  readonly isNamed?: true
  /** What comes after the store's own part of the prefix. */
  readonly prefix?: string
  readonly name?: string
  readonly key?: "number" | "struct" | "arguments"
  readonly expiry?: "exact"
  /** With `isFunction`, values that are not worth keeping get a TTL of 0. */
  readonly ttl?: { readonly millis: number; readonly isFunction?: true }
  readonly jitter?: number
  readonly timeout?: { readonly soft?: number; readonly hard?: number }
  readonly lock?: true
  readonly onDecodeError?: "miss"
  readonly onOutage?: "fail"
  readonly transactional?: boolean
  readonly staleFor?: number
  readonly refreshAhead?: true
  /** The TTL of cached failures. */
  readonly failure?: number
  /** It counts only with `failure`. */
  readonly replacesStale?: true
  readonly maxReloads?: number
  readonly absenceTtl?: number
  /** A list has one tag. A function gives each key a tag of its own. */
  readonly tags?: "list" | "function"
  readonly extraTags?: string
  readonly clearable?: true
  /** With `"by client"`, every other client has another version. */
  readonly version?: "auto" | "by client"
  readonly inheritTags?: true
  /** The pause after each failed reload. */
  readonly reloadBackoff?: number
  readonly readTimeout?: number
  readonly namespace?: "required" | "optional" | "common"
  /** Every hit is audited, with this `grace`. */
  readonly audit?: number
}

export const namespaces = ["x", "y"] as const
export type Namespace = (typeof namespaces)[number]

export interface NearPlan {
  readonly ttl: number
  readonly listens?: true
  readonly isTiny?: true
  readonly absenceTtl?: number
  readonly shareValues?: true
  /** It counts only with `listens`. */
  readonly consistent?: true
}

/** What lies between a client and its stores. `"rename"` counts only if there are tenants, and then is never missing. */
export type LayerPlan = "count" | "rename" | "failOpen" | NearPlan

export interface ClientPlan {
  /** The innermost comes first. */
  readonly layers: ReadonlyArray<LayerPlan>
  /** It has the code of the previous release. */
  readonly isReleased?: true
  readonly failOpen?: true
  readonly failover?: "none" | "whenDown"
  /** Each step has a client of its own, which is closed when its background work is done. */
  readonly isPerRequest?: true
}

/** Whether a client's outermost near cache is consistent. That one bypasses those beneath it. */
export const isConsistent = ({ layers }: ClientPlan): boolean => {
  const near = layers.findLast((layer) => typeof layer === "object")
  return near?.listens === true && near.consistent === true
}

/** Actions that one fiber runs in their order. */
export interface Step {
  readonly at: number
  readonly client: number
  /** With `"both"`, its callers are of the two tenants in turn. */
  readonly tenant?: 1 | "both"
  /** With `"all"`, its callers are in each namespace and in none, in turn. */
  readonly namespace?: Namespace | "all"
  /** It has no namespace because it leaves one, if its client can. */
  readonly leavesNamespace?: true
  /** So many fibers run the actions at once. */
  readonly callers?: number
  /** The callers are the elements of a batched traversal, and their loads ask the source by a request. */
  readonly isBatched?: true
  /** Each caller runs the actions in `NearCache.together`, if its client can. */
  readonly isTogether?: true
  /** The first caller is interrupted after that time. */
  readonly givesUpAfter?: number
  readonly actions: ReadonlyArray<Action>
}

export type Action =
  Read | Write | Expire | Clear | Flush | Transaction | Pause | Fork | Odd | Trespass | Lost | UntrackedPut

/** The ways that load what they miss. One that does not fit a store falls back to `getOrElse`. */
export const loadingWays = ["getOrElse", "lookup", "getOrElseMany", "rows", "wholeKey", "memoize", "resolver"] as const
export const lookingWays = ["get", "getMany", "getSomes", "request"] as const
export const writingWays = ["put", "putMany", "add", "addMany", "delete", "deleteMany", "expire"] as const

/** A value that is not worth keeping has a TTL of 0 if the store's `ttl` is a function. No server takes a large one. */
export const unstorables = ["a value not worth keeping", "a value that is too large"] as const

export interface Read {
  readonly do: (typeof loadingWays | typeof lookingWays)[number] | "refresh"
  readonly store: number
  readonly key: number
  /** The ways for many keys also take the other key of the store. */
  readonly withOther?: true
  /** How long its load takes. */
  readonly takes?: number
  readonly gives?: "failure" | "absence" | (typeof unstorables)[number]
  /** A read inside a load times out after that time, and the load goes on without its value. */
  readonly givesUpAfter?: number
  readonly extraTag?: string
  readonly dependsOn?: string
  /** A read inside a load enters this namespace, as a report over several tenants does. */
  readonly namespace?: Namespace
  /** A read inside a load runs in the body of a resolver that other loads ask too. A plain one lacks `forCallers`. */
  readonly isInResolver?: true | "plain"
  /** What its load reads. */
  readonly inner?: ReadonlyArray<Read | Transaction>
}

export interface Write {
  readonly do: (typeof writingWays)[number]
  readonly store: number
  readonly key: number
  readonly withOther?: true
  readonly keepStale?: true
  readonly gives?: (typeof unstorables)[number]
  /** Its key has a written value on the other side of the tenants' border. */
  readonly meetsWritten?: true
}

export interface Expire {
  readonly do: "expireTags"
  readonly tags: ReadonlyArray<string>
  /** It is made as `ghostdb expire` makes it. */
  readonly byOperator?: true
  readonly keepStale?: true
}

export interface Clear {
  readonly do: "clear" | "expireAll"
  readonly store: number
  /** It is made as `ghostdb clear` makes it. */
  readonly byOperator?: true
  readonly keepStale?: true
}

export interface Flush {
  readonly do: "flush"
}

export interface Transaction {
  readonly do: "transaction"
  readonly actions: ReadonlyArray<Action>
  /** How long the commit takes after the actions. */
  readonly takes?: number
  /** It is one write with an `invalidating` for each action, if they all are removals and the client has that form. */
  readonly isPipeline?: true
  /** The pipeline's write reads its keys after it has changed their rows. */
  readonly readsBack?: true
  /** The pipeline runs in a transaction of Effect's SQL client that is not tracked, and whose commit `takes` long. */
  readonly isUntracked?: true
  /** It fails in the end. */
  readonly rollsBack?: true
}

export const untrackedEnds = ["commit", "rollback", "failed commit", "savepoint"] as const

/** A put in an untracked transaction, in a store of its own. Without `ends`, it only reads that store. */
export interface UntrackedPut {
  readonly do: "untrackedPut"
  /** How the transaction ends. With `savepoint`, it commits after the put's savepoint has rolled back. */
  readonly ends?: (typeof untrackedEnds)[number]
  /** How long the transaction goes on after the put, and how long a load takes. */
  readonly takes: number
  /** No other step runs meanwhile. */
  readonly isAlone?: true
}

export const oddKinds = ["undefined", "proto", "dates", "union", "unknown"] as const

/** A load or a put of a value that JSON could change, in a store of its own. */
export interface Odd {
  readonly do: "odd"
  readonly kind: (typeof oddKinds)[number]
  readonly puts?: true
}

/** A store without a prefix, and one with a shorter prefix, load and put key 0 of this store. */
export interface Trespass {
  readonly do: "trespass"
  readonly store: number
}

/** A read by a caller who has lost its namespace. It gives a value that no other caller may get. */
export interface Lost {
  readonly do: "lose namespace"
  readonly way: "get" | "getOrElse" | "getOrElseMany" | "resolver"
  readonly store: number
  readonly key: number
}

export interface Pause {
  readonly do: "pause"
  readonly takes: number
}

/** Actions that run beside the rest of their list, and begin in the same turn of the event loop as its next one. */
export interface Fork {
  readonly do: "fork"
  readonly actions: ReadonlyArray<Action>
  readonly isTogether?: true
}

/** Whether `invalidating` can do what an action does. */
export const isRemoval = (action: Action): action is Write | Expire =>
  ["delete", "deleteMany", "expire", "expireTags"].includes(action.do)

/** Of several nodes, `node` says which. Without it, all are meant. */
export type Trouble = { readonly at: number; readonly node?: number } & (
  | { readonly is: "eviction"; readonly store?: number; readonly key?: number; readonly tag?: string }
  /** Another program writes a text that is not JSON under a key on Redis. */
  | { readonly is: "foreign text"; readonly store: number; readonly key: number }
  | { readonly is: "reset" }
  /** Nothing passes between the client and the server, and all arrives afterwards. */
  | { readonly is: "cut"; readonly lasts: number; readonly client: number }
  /** Each reply to the client takes `delay` longer. Nothing fails by that, so the judges only allow for the time. */
  | { readonly is: "lag"; readonly lasts: number; readonly client: number; readonly delay: number }
  /** The replies to the client come later and later, and it keeps reading a further store, so that its queue grows. */
  | { readonly is: "congestion"; readonly lasts: number; readonly client: number }
  /** What the client's channels get is `delay` late, or else held until the end. Its commands are not disturbed. */
  | { readonly is: "stall"; readonly lasts: number; readonly client: number; readonly delay?: number }
  | { readonly is: "pause"; readonly lasts: number; readonly client: number }
  /** The node is missing from all clients' lists for a while, and keeps running. */
  | { readonly is: "unlisted"; readonly lasts: number }
  /** A node returns empty if it `loses`, and Redis as it was so long before it stopped. */
  | { readonly is: "restart"; readonly lasts: number; readonly loses?: number }
)

/** The defaults of `GhostDB.store`, and the TTL that the model gives one if its plan has none. */
const ofNamedStore: StorePlan = {
  expiry: "exact",
  version: "auto",
  inheritTags: true,
  onDecodeError: "miss",
  readTimeout: 500,
  ttl: { millis: 3_600_000 }
}

/**
 * The options by which a store acts. Those that need exact expiry have no effect without it, so that `expiry` can be
 * shrunk away by itself.
 */
export const effective = (store: StorePlan): StorePlan => {
  if (store.isNamed) return { ...ofNamedStore, ...store }
  if (store.expiry === "exact") return store
  const {
    absenceTtl,
    clearable,
    extraTags,
    failure,
    inheritTags,
    maxReloads,
    refreshAhead,
    reloadBackoff,
    staleFor,
    tags,
    version,
    ...rest
  } = store
  return rest
}

/** Each store has its own beginning. */
export const prefixOf = (at: number, { prefix = "" }: StorePlan): string => `s${at}:${prefix}`

/** The tag that a store's list has, and the one that its function gives. */
export const listedTag = "a"
export const tagOfKey = (key: number): string => `row:${key}`

/** A store that is cleared is as good as a tag that is expired. */
export const tagOfStore = (store: number): string => `store ${store}`

export const isInProcess = ({ kind }: ServerPlan): boolean => kind === "memory" || kind === "off"

/** The clients send no larger requests. `GhostDBMemory` takes half of its memory, which must hold all other entries. */
export const maxRequestBytesOf = (server: ServerPlan): number => (isInProcess(server) ? 1 << 17 : 8192)

/** So long after a trouble, the cache must be as useful as before (R13). */
export const recoveryTime = 5000
