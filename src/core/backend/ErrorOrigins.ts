/**
 * Attaches to an error the `Origin` of its read: the clients and keys that the read has reached through a user's
 * wrapper. Callers need it to share one load even if the read has failed.
 */
import type { NoMoreServers } from "../model/GhostDBError.ts"
import type { Origin } from "./Backend.ts"

const id = Symbol.for("effect-ghostdb/Origin")

/**
 * Gives an error the origin of its read. It makes a copy, because reads of several keys may have failed with the same
 * error.
 */
export const withOrigin = (error: NoMoreServers, origin: Origin): NoMoreServers =>
  Object.create(Object.getPrototypeOf(error), { ...Object.getOwnPropertyDescriptors(error), [id]: { value: origin } })

export const originOf = (error: NoMoreServers): Origin | undefined => Reflect.get(error, id)

/** Whether a wrapper has sent a read to another key or client than its caller named. `origin` is an `Origin`'s name. */
export const isElsewhere = (origin: string | undefined): origin is string => origin !== undefined && origin !== ""
