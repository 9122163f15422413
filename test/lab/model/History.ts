/** What a run of a program has recorded, as a user of the package could see it. No two of its times are equal. */
import type { MissReason, NotStoredReason } from "effect-ghostdb"
import type { Finding } from "./judges/Finding.ts"
import type { Namespace, NearPlan, Program, Step, StorePlan } from "./Program.ts"

/** One client as one tenant sees it: all calls of a caller go through the same wrappers and near caches. */
export interface Caller {
  readonly client: number
  readonly tenant: number
  /** Whether a command may be dropped without an error. */
  readonly failsOpen: boolean
  readonly isPerRequest: boolean
  readonly isWrapped: boolean
  readonly nearCaches: ReadonlyArray<NearPlan>
  readonly isConsistent: boolean
}

/** A key of a store of a tenant. There is one object for each. */
export interface Entry {
  readonly name: string
  readonly tenant: number
  /** An entry outside any namespace has none. */
  readonly owner: Namespace | "common" | undefined
  readonly store: number
  readonly key: number
  readonly options: StorePlan
}

export const versionOf = ({ client }: Caller, { options }: Entry): number =>
  options.version === "by client" ? client % 2 : 0

/** R27: whether the failure of a reload takes the place of an entry's stale value. */
export const replacesStale = ({ options }: Entry): boolean =>
  options.failure !== undefined && options.replacesStale === true

/** What a load or a write has produced. */
export interface Value {
  readonly id: number
  readonly entry: Entry
  readonly by: Caller
  readonly version: number
  readonly kind: "value" | "failure" | "absence"
  /** The read whose load it comes from. A `put`, an `add` and a `refresh` have none. */
  readonly read: Read | undefined
  /** Whether a `put` or an `add` has given it, so that it may have no other source. */
  readonly isWritten?: true
  /** When the call began, when the source was asked, and when the value was there or its write had answered. */
  readonly askedAt: number
  madeAt: number
  ended: number
  /** When its `dependsOn` has returned. Such a load reads its rows only after that. */
  declaredAt?: number
  /** The tag that its load gives to `dependsOn`. */
  declaredTag?: string | undefined
  /** Whether its caller has given up on it, or its write has stored nothing. */
  isAbandoned: boolean
  /** Whether all its callers were interrupted during its load (L8). */
  isDeserted?: boolean
  /** Whether it comes from a transaction, which may yet be rolled back. */
  readonly isUncommitted: boolean
  /** For how long it is to be fresh. This is 0 if it cannot be stored. */
  readonly ttl: number
  /** A store that is clearable has a tag of its own here. */
  readonly tags: ReadonlyArray<string>
  /** What its load has read. */
  readonly reads: Array<Read>
}

/** What `lookup` has said of its value. */
export interface Report {
  readonly outcome: "hit" | "stale" | "miss"
  readonly age: number | undefined
  readonly timeLeft: number | undefined
  readonly reason?: MissReason | undefined
  readonly notStored?: NotStoredReason | undefined
}

/** One key of a call that reads. */
export interface Read {
  readonly entry: Entry
  readonly by: Caller
  readonly step: Step
  readonly version: number
  /** Whether it loads what it misses, and whether its loader may leave keys out. A resolver knows only fresh values. */
  readonly way: "look" | "load" | "load many" | "resolve"
  /** The name under which its store counts reloads. */
  readonly storeName: string
  /** The tags that its store and its call name. A load that misses the entry gets them, as if it had read the data itself. */
  readonly fixedTags: ReadonlyArray<string>
  /** The entries that its call asks for. */
  readonly asked: ReadonlyArray<Entry>
  readonly isNested: boolean
  readonly namespace: Namespace | undefined
  /** Whether the load around it has entered its namespace, and so has not taken that from its own caller. */
  readonly hasOwnNamespace: boolean
  readonly isInTransaction: boolean
  readonly began: number
  /** When its `NearCache.together` began or last paused, or else the read itself. */
  readonly countsFrom: number
  ended: number
  /** An absence has no name, so a read that gets one lists all that it may have got. */
  got: ReadonlyArray<Value>
  /** `"unknown"`: it was interrupted, its load was too slow, or another key has failed its call. */
  outcome: "running" | "got" | "miss" | "unknown" | "error"
  isInterrupted?: boolean
  /** Whether its value has the column that the source gives and the schema lacks. */
  hasExtraColumn?: boolean
  report?: Report
}

/** An entry or a tag. Without either, all entries are meant. */
export interface Target {
  readonly entry?: Entry
  readonly tag?: string
}

/** Whether an entry or a tag lies on the node that a trouble strikes. */
export type Strikes = (target: Target, tenant: number) => boolean

/** What may end entries: an invalidation or a write of one key or tag, or a trouble that loses something. */
export interface Change extends Target {
  readonly name: string
  /** A trouble of one node among several loses only what lies there. */
  readonly strikes?: Strikes | undefined
  /** A trouble has no caller, and concerns all tenants. */
  readonly by?: Caller
  readonly namespace?: Namespace | undefined
  /** Whether its caller has said by `withoutNamespace` that it means no tenant. */
  readonly hasLeft?: boolean | undefined
  readonly keepsStale: boolean
  readonly isInTransaction: boolean
  /** The changes that the same fiber has made before. */
  readonly after: ReadonlyArray<Change>
  /** The value that it writes. */
  value?: Value
  began: number
  ended: number
  /** When its call has returned, or was interrupted. */
  returnedAt?: number
  /** Whether it has answered that the old entries are gone. */
  isDone: boolean
  /** Whether its client has to send it again if it fails (R15). */
  isOwed?: boolean
  /** Whether the rows that it is about have changed by now, so that an audit loads new ones. */
  isInSource?: boolean
  /** Whether its answer can only have come from a server, so that `failOpen` has not dropped it. */
  isConfirmed?: boolean
  /** Whether it is the second removal after a write that has failed (R22). */
  readonly isSecond?: boolean
  /** Whether it is an `add`, which reaches no entry but its own. */
  isAdd?: boolean
  /** Whether it repeats an earlier removal, and so spares the values that were put since (R22). */
  isRepeat?: boolean
  /** Whether it is an `add` that has answered that it stores nothing. */
  isRefused?: boolean
}

/** A trouble that may let commands fail. */
export interface Disturbance {
  readonly from: number
  /** The recovery from it is over by this time. */
  readonly until: number
  /** Without a client, all are disturbed. */
  readonly client?: number
  /** Without this, all keys are disturbed. */
  readonly strikes?: Strikes | undefined
  /** The client uses a fallback node meanwhile, and the others use the owner. */
  readonly isPartition?: boolean
  /** The clients that write to a fallback node meanwhile. */
  readonly fallingBack?: ReadonlyArray<number>
  /** Redis stops at this time, and returns without what was written since `from`. */
  readonly rollsBackAt?: number | undefined
  /** The clients cannot be sure that Redis still has their last writes. */
  readonly isRepaired?: boolean
}

/** A time in which each reply to a client is late. */
export interface Lag {
  readonly from: number
  readonly until: number
  readonly client: number
  readonly delay: number
}

/** A time in which a client's channels are slow, or silent if there is no `delay`. */
export interface Stall {
  readonly from: number
  readonly until: number
  readonly client: number
  readonly delay: number | undefined
}

/** A call that has failed, died or never ended. */
export interface Mishap {
  readonly what: string
  readonly by: Caller
  readonly began: number
  readonly ended: number
  /** Whether it is the error of an outage. */
  readonly isOutage: boolean
  /** The options of its store, if the call is a read. */
  readonly readOf?: StorePlan | undefined
}

/** A load of an audit that has found other rows than the audited value was made of. */
export interface Difference {
  readonly value: Value
  readonly by: Caller
  readonly at: number
  /** These calls belong to the changes of the rows. */
  readonly changes: ReadonlyArray<Change>
}

/** An audit's warning in a log. */
export interface Alarm {
  readonly text: string
  readonly at: number
  /** What its client's audits of that key have found before. */
  readonly differences: ReadonlyArray<Difference>
}

export interface History {
  readonly program: Program
  readonly values: Array<Value>
  readonly reads: Array<Read>
  readonly changes: Array<Change>
  readonly disturbances: Array<Disturbance>
  readonly lags: Array<Lag>
  readonly stalls: Array<Stall>
  readonly mishaps: Array<Mishap>
  readonly differences: Array<Difference>
  readonly alarms: Array<Alarm>
  /** What breaks a rule whatever else has happened, and so needs no judge. */
  readonly breaches: Array<Finding>
  /** What happened, in words. */
  readonly lines: Array<string>
}
