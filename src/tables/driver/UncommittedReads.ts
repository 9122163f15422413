/** Tells by their words which statements of one transaction may return rows that the transaction has written. */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import { firstWordOf } from "../text/WriteDetection.ts"
import { mayWrite } from "./Writes.ts"

/** The first words of statements that return no rows. */
const withoutRows = ["set", "reset", "savepoint", "release", "lock", "notify"]

/** The first words of statements that return rows only with `RETURNING`. */
const writes = ["insert", "update", "delete", "merge"]

/** Matches the words that write, and captures the name after them with its schema. */
const target =
  /\b(?:into|update|delete\s+from|truncate(?:\s+table)?|copy)\s+(?:only\s+)?((?:"[^"]*"|[^\s"(,;]){1,130})/gi

/** The most targets that are kept. Words in strings match too, so a long import could have any number of them. */
const mostTargets = 100

/** Matches a table's name without its schema. `table` is quoted as in SQL. */
const patternOf = (table: string): RegExp => {
  const name = table.slice(1, -1).split('"."').at(-1) ?? ""
  return new RegExp(`(?<![\\w$])${name.replace(/\W/g, "\\$&")}(?![\\w$])`, "i")
}

/** A place in the list of statements. Only loads hold earlier places, so no text outlasts the loads that need it. */
interface Place {
  next?: Place & { readonly text: string; readonly isQuery: boolean }
}

export class UncommittedReads {
  readonly #writer: Writer
  /** The tables that the writes have named. It is undefined until the transaction may have written. */
  #targets: Set<string> | undefined
  #last: Place = {}

  constructor(writer: Writer) {
    this.#writer = writer
  }

  /** Records a statement. An empty text stands for one that the driver does not show. */
  add(text: string): void {
    if (mayWrite(this.#writer, text)) {
      this.#targets ??= new Set()
      for (const [, name = ""] of text.matchAll(target)) if (this.#targets.size < mostTargets) this.#targets.add(name)
    }
    if (this.#targets === undefined) return
    const word = firstWordOf(text)
    const isQuery = !writes.includes(word)
    if (isQuery ? withoutRows.includes(word) : !/\breturning\b/i.test(text)) return
    this.#last.next = { text, isQuery }
    this.#last = this.#last.next
  }

  /**
   * Makes the test of whether a statement from this call on may have returned written rows of a table. One that names
   * the table counts after any write, which may have cascaded. Any query counts after a write that names the table,
   * since it may read a view or call a function.
   */
  watch(): (table: string) => boolean {
    const start = this.#last
    return (table) => {
      if (start.next === undefined) return false
      const pattern = patternOf(table)
      const isWritten = [...(this.#targets ?? [])].some((name) => pattern.test(name))
      for (let one: Place["next"] = start.next; one !== undefined; one = one.next) {
        if (one.text === "" || (isWritten && one.isQuery) || pattern.test(one.text)) return true
      }
      return false
    }
  }
}
