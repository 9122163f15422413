/** Answers the requests by which the page of `ghostdb ui` reads, writes and invalidates entries. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { isEnvelope } from "../../../cache/entry/EntryFormat.ts"
import { NoMoreServers } from "../../../core/model/GhostDBError.ts"
import { topologyOf } from "../../connect/nodeClient.ts"
import * as View from "../../entries/EntryView.ts"
import * as ExpireTags from "../../entries/ExpireTags.ts"
import { flushOf } from "../../entries/flushOf.ts"
import { withForwarding } from "../../entries/forwarded.ts"
import { inspectKey } from "../../entries/inspectKey.ts"
import * as QueryEntry from "../../entries/QueryEntry.ts"
import { parseValue } from "../../line/jsonValue.ts"
import { keyOf, tenantOf } from "../../line/tenant.ts"
import * as values from "../../line/values.ts"
import { UsageError } from "../../terminal/exit.ts"
import { withCliOptionNames } from "../../terminal/faults.ts"
import { toJson } from "../../terminal/output.ts"
import * as Outages from "./outages.ts"
import type { Source } from "./PageSource.ts"
import { keyIn, namespaceIn, textIn } from "./requestFields.ts"
import type * as Server from "./server.ts"
import type { KeyLookup, Written } from "./wire.ts"

const fullKeyIn = (body: unknown) => Effect.zipWith(tenantOf(namespaceIn(body)), keyIn(body), keyOf)

/** If no server has served a command, this appends `text` to its error, to say what that means for the operator. */
const explainOutage = (text: string) =>
  Effect.mapError((error: { readonly message: string }) =>
    error instanceof NoMoreServers ? { message: `${withCliOptionNames(error.message)}. ${text}.` } : error
  )

const hint = "ask ghostdb get --explain --clearable PREFIX"

export const lookup = (source: Source): Server.PageHandler =>
  Effect.fnUntraced(
    function* (body) {
      const [tenant, key] = [yield* tenantOf(namespaceIn(body)), yield* keyIn(body)]
      const db = yield* source.reader
      const { json, now, ofQueries, ofStores, place } = yield* inspectKey(db, tenant, key, undefined, (key) =>
        source.locationOf(db, key)
      )
      // What the key is to stores and to cached SQL queries. The state `ended` means that a read would miss.
      const entries = [
        ...ofStores.map((one) => ({ state: one.state, lines: View.linesOf(one, now, { hint, indent: 2 }) })),
        ...ofQueries.map((one) => ({ state: one.state, lines: QueryEntry.linesOf(one, 2) }))
      ]
      // `absent` lists the key's own nodes that are down. Other nodes that are down may explain a miss too.
      const notes = place.absent.length === 0 ? [] : [Outages.ofKey(yield* source.kind, "lookup", place)]
      const others = Outages.downIn(yield* topologyOf(db)).filter(({ node }) =>
        place.absent.every((owner) => owner.node !== node)
      )
      if (others.length > 0 && entries.every(({ state }) => state === "ended")) {
        const kind = yield* source.kind
        if (kind !== "gateway") notes.push(Outages.ofOthers(kind, others))
      }
      return {
        found: Option.isSome(json),
        where: place.where,
        notes,
        value: Option.match(json, { onNone: () => "", onSome: (value) => toJson(value, 2) }),
        isEnvelope: ofQueries.length > 0 || Option.exists(json, isEnvelope),
        entries
      } satisfies KeyLookup
    },
    Effect.scoped,
    explainOutage("So it is unknown what the key holds")
  )

const inQuotes = { notJson: "text goes in quotes", inexact: "put it in quotes" }

const unconfirmed = explainOutage("The change is not confirmed, so repeat it when the server answers")

/**
 * The handlers of the page's requests that change the cache, and so need `--write`. `underPrefix` names the prefix on
 * Redis, for messages.
 */
export const writers = (source: Source, underPrefix: string): Readonly<Record<string, Server.PageHandler>> => {
  const { db } = source
  const scopeIn = (body: unknown) =>
    Effect.zipWith(tenantOf(namespaceIn(body)), source.hasOtherRing, (owner, hasOtherRing) => ({
      namespace: namespaceIn(body),
      owner,
      underPrefix,
      hasOtherRing: () => hasOtherRing
    }))
  const written = Effect.fnUntraced(function* (command: "put" | "delete", key: string, result: string) {
    const place = yield* source.locationOf(db, key)
    if (place.absent.length === 0) return { result } satisfies Written
    return { result, note: Outages.ofKey(yield* source.kind, command, place) } satisfies Written
  })
  return {
    put: Effect.fnUntraced(function* (body) {
      const key = yield* fullKeyIn(body)
      const ttl = yield* Effect.fromResult(
        Result.mapError(
          values.ttl(textIn(body, "ttl") || "-1"),
          (expected) => new UsageError({ message: `the TTL is ${expected}` })
        )
      )
      const value = yield* parseValue(textIn(body, "value"), inQuotes)
      return yield* written("put", key, yield* withForwarding(db, db.put(key, value, ttl)))
    }, unconfirmed),
    delete: Effect.fnUntraced(function* (body) {
      const key = yield* fullKeyIn(body)
      return yield* written("delete", key, yield* withForwarding(db, db.delete(key)))
    }, unconfirmed),
    flush: Effect.fnUntraced(function* () {
      const result = yield* flushOf(db)
      if (result === "FLUSHED") return { result } satisfies Written
      const down = Outages.downIn(yield* topologyOf(db))
      return { result, note: Outages.ofFlush(yield* source.kind, down) } satisfies Written
    }, unconfirmed),
    expire: Effect.fnUntraced(function* (body) {
      const [outcome] = yield* ExpireTags.tags(db, yield* scopeIn(body), [textIn(body, "tag")])
      return outcome satisfies Written | undefined
    }, unconfirmed),
    clear: Effect.fnUntraced(function* (body) {
      return yield* ExpireTags.store(db, yield* scopeIn(body), textIn(body, "store"))
    }, unconfirmed)
  }
}
