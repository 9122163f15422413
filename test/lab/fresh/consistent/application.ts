/** What writers and readers have in common: their client, their stores, and the source of the values. */
import { openSync, readSync, writeSync } from "node:fs"
import { type Layer, Schema } from "effect"
import { GhostDB, GhostDBLive } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import type { Cache } from "../user.ts"

/** Each key has one writer, and one way in which that tells the cache of a change. */
export const writers = 2
const ways = ["put", "delete", "expireTags"] as const
export const keys = Array.from({ length: 2 * writers * ways.length }, (_, key) => key)
export const wayOf = (key: number) => ways[key % ways.length]!

/** What a writer sends to every reader when a write has returned. A reader sends it back when it has read the key. */
export type News = readonly [key: number, version: number, at: number]

/** The milliseconds of a clock that all processes of a machine share. */
export const now = () => Number(process.hrtime.bigint() / 1000n) / 1000

export const clientOf = (cache: Cache): Layer.Layer<GhostDB, unknown> =>
  "nodes" in cache ? GhostDBLive(cache.nodes, { replicas: 40 }) : Redis.layer(cache.redis)

export const tagOf = (key: number | string) => `row:${key}`

const plain = GhostDB.store("plain", Schema.Number, { ttl: "1 hour" })
const tagged = GhostDB.store("tagged", Schema.Number, { ttl: "1 hour", tags: (_, key) => [tagOf(key)] })

export const storeOf = (key: number) => (wayOf(key) === "expireTags" ? tagged : plain)

/** The source is a file with the version of each key, in four bytes. */
export const sourceIn = (file: string) => {
  const descriptor = openSync(file, "r+")
  return {
    read: (key: number): number => {
      const version = new Uint32Array(1)
      readSync(descriptor, version, 0, 4, 4 * key)
      return version[0]!
    },
    write: (key: number, version: number): void => void writeSync(descriptor, Uint32Array.of(version), 0, 4, 4 * key)
  }
}
