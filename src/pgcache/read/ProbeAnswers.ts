/**
 * Keeps the answers of probes among the entries, and by the same rules. A result often ends for other rows than those that
 * lead to its joins, and its next load then needs no probe.
 */
import type { Answers } from "../../tables/derive/Derive.ts"
import type { Memory } from "../memory/Memory.ts"
import type { Load } from "./Load.ts"

/** A name's percent signs are escaped in its keys, so no query's key begins like this. */
const keyOf = (query: string) => `%?${query}`

export const of = (memory: Memory, load: Load): Answers => ({
  find: (query) => {
    const entry = memory.find(keyOf(query))
    return entry === undefined || entry.tags.isWritten() ? undefined : entry.content.text
  },
  keep: (query, text, rows) => {
    const tags = rows.map((some) => load.tagsOf(some))
    if (!tags.every((some) => some !== undefined)) return
    const all = [...new Set(tags.flat())]
    if (memory.history.isUnchangedSince(load.asOf, all))
      memory.keep(keyOf(query), { text, shared: undefined, schema: "", expiresAt: Infinity }, all)
  }
})
