/** A read through a user's wrapper says where it went even if it fails, so that its callers can share one load. */
import type { NoMoreServers } from "../model/GhostDBError.js"
import type { Origin } from "./Backend.js"

const id = Symbol.for("effect-ghostdb/Origin")

/**
 * Gives an error the origin of its read. It makes a copy, because reads of several keys may have failed with the same
 * error.
 */
export const withOrigin = (error: NoMoreServers, origin: Origin): NoMoreServers =>
  Object.create(Object.getPrototypeOf(error), { ...Object.getOwnPropertyDescriptors(error), [id]: { value: origin } })

export const originOf = (error: NoMoreServers): Origin | undefined => Reflect.get(error, id)

/** Whether a flight's read went to another key or client than its caller named. */
export const isElsewhere = (origin: string | undefined): origin is string => origin !== undefined && origin !== ""
