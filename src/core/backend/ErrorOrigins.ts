/**
 * Attaches to the error of a read its `Origin`: the clients and keys that the read has really reached. A user's wrapper
 * around the service may rename keys, as for each tenant, so two callers may share a load only if their reads have the
 * same origin. That must be known even if the reads have failed.
 */
import type { NoMoreServers } from "../model/GhostDBError.ts"
import type { Origin } from "./Backend.ts"

const id = Symbol.for("effect-ghostdb/Origin")

/** Copies an error and adds its read's origin. Reads of several keys may have failed with the same error object. */
export const withOrigin = (error: NoMoreServers, origin: Origin): NoMoreServers =>
  Object.create(Object.getPrototypeOf(error), { ...Object.getOwnPropertyDescriptors(error), [id]: { value: origin } })

export const originOf = (error: NoMoreServers): Origin | undefined => Reflect.get(error, id)

/** Whether a wrapper has sent a read to another key or client than its caller named. `origin` is an `Origin`'s name. */
export const isElsewhere = (origin: string | undefined): origin is string => origin !== undefined && origin !== ""
