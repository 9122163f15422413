/** Splits the text of a query into its statements, and recognizes the statements that begin and end a transaction. */
import * as WriteDetection from "../connection/WriteDetection.js"
import { split } from "./Tokens.js"

/** `prepare` ends a transaction for its connection, and leaves the commit to a later `COMMIT PREPARED`. */
export type Control = "begin" | "commit" | "rollback" | "prepare"

export type Step = { readonly control: Control } | { readonly control?: undefined; readonly text: string }

const isBlank = (text: string) => /^(?:\s|--[^\n\r]*(?![^\n\r])|\/\*(?:(?!\*\/).)*\*\/)*$/s.test(text)

const stepsOf = (text: string): ReadonlyArray<Step> => {
  const [word, rest] = WriteDetection.firstWordOf(text)
  switch (word) {
    case "begin":
    case "start":
      return [{ control: "begin" }]
    case "prepare":
      return /^\s+transaction\s+'/i.test(rest) ? [{ control: "prepare" }] : [{ text }]
    case "commit":
    case "end":
    case "rollback":
    case "abort": {
      // A rollback to a savepoint leaves the transaction open, so it is ignored.
      if (/^(?:\s+(?:work|transaction))?\s+to\b/i.test(rest)) return []
      const end = { control: word === "commit" || word === "end" ? "commit" : "rollback" } as const
      return /^[\s\w]*\band\s+chain\b/i.test(rest) ? [end, { control: "begin" }] : [end]
    }
    default:
      return word === "" && isBlank(text) ? [] : [{ text }]
  }
}

/**
 * Splits a query's text into steps. An unknown text, such as a file's, becomes one empty statement, which counts as a
 * write.
 */
export const of = (text: string | undefined): ReadonlyArray<Step> =>
  text === undefined ? [{ text: "" }] : split(text).flatMap(stepsOf)
