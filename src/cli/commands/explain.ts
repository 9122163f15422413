/** `ghostdb get --explain`: where an entry is, how old it is, how long it lasts, and what has invalidated it. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Owners from "../../cache/context/Owners.ts"
import { GhostDB } from "../../GhostDB.ts"
import { type CacheOptions, underPrefix } from "../connect/client.ts"
import * as View from "../entries/EntryView.ts"
import { inspectKey } from "../entries/inspectKey.ts"
import { type FindLocation, type KeyLocation, withLocator } from "../entries/Place.ts"
import * as QueryEntry from "../entries/QueryEntry.ts"
import { NegativeAnswer, UsageError } from "../terminal/exit.ts"
import { escapeControls, print, toJson } from "../terminal/output.ts"

const block = (lines: ReadonlyArray<View.Line>): string =>
  lines.flatMap(([name, text]) => (text === "" ? [] : `${name.padEnd(11)}${escapeControls(text)}`)).join("\n")

const nodeLine = ({ node, replicated, standsInFor }: KeyLocation): View.Line => {
  const standIn = standsInFor === null ? "" : `, in place of ${standsInFor}, which does not answer`
  return ["node", node === null ? "" : `${node}${replicated ? ", and each other member of its raft cluster" : standIn}`]
}

/** `owner` is the key's tenant, and `clearable` the prefix of its store, if given. */
export const explain = Effect.fnUntraced(function* (
  connection: CacheOptions,
  owner: Owners.Owner,
  key: string,
  clearable: string | undefined,
  json: boolean
) {
  if (!key.startsWith(clearable ?? "")) {
    return yield* new UsageError({ message: `KEY is the whole key, which begins with ${toJson(clearable)}` })
  }
  const show = Effect.fnUntraced(function* (findLocation: FindLocation) {
    const inspected = yield* inspectKey(yield* GhostDB, owner, key, clearable, findLocation)
    const { now, ofQueries, ofStores } = inspected
    const { isAbsent: _, keptFor: __, server = null, ...place } = inspected.place
    const found = Option.isSome(inspected.json)
    const entries = [...ofStores, ...ofQueries]
    const head: ReadonlyArray<View.Line> = [
      ["key", `${toJson(key)}${found ? "" : yield* underPrefix(connection)}`],
      nodeLine(place),
      ["server", server ?? ""],
      ["state", entries.length > 0 ? "" : View.missing]
    ]
    const hint = clearable === undefined ? "give --clearable PREFIX" : undefined
    const blocks = [
      ...ofStores.map((entry) => View.linesOf(entry, now, { hint })),
      ...ofQueries.map((entry) => QueryEntry.linesOf(entry))
    ]
    yield* print(json ? toJson({ key, found, ...place, server, entries }) : [head, ...blocks].map(block).join("\n\n"))
    if (!found) return yield* new NegativeAnswer({ message: "" })
  })
  yield* withLocator(connection, show)
})
