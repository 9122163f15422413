/** Splits the text of a query into its statements, and recognizes the statements that begin and end a transaction. */
import { codeOf, split } from "./Tokens.ts"
import { firstWordOf } from "./WriteDetection.ts"

/** `prepare` ends a transaction for its connection, and leaves the commit to a later `COMMIT PREPARED`. */
export type Control = "begin" | "commit" | "rollback" | "prepare"

/** One statement of a query: either transaction `control`, or any other statement with its `text`. */
export type Step = { readonly control: Control } | { readonly control?: undefined; readonly text: string }

const stepsOf = (text: string): ReadonlyArray<Step> => {
  const word = firstWordOf(text)
  switch (word) {
    case "begin":
    case "start":
      return [{ control: "begin" }]
    case "prepare":
      return /^\s*prepare\s+transaction\s*'/i.test(codeOf(text)) ? [{ control: "prepare" }] : [{ text }]
    case "commit":
    case "end":
    case "rollback":
    case "abort": {
      const code = codeOf(text)
      // A rollback to a savepoint leaves the transaction open, so it is ignored.
      if (/\bto\b/i.test(code)) return []
      const end = { control: word === "commit" || word === "end" ? "commit" : "rollback" } as const
      return /\band\s+chain\b/i.test(code) ? [end, { control: "begin" }] : [end]
    }
    default:
      return word === "" && codeOf(text).trim() === "" ? [] : [{ text }]
  }
}

/** Whether a part of a text opens a routine's body, whose semicolons end no statement, and whose `END` is no commit. */
const opensBody = (part: string): boolean =>
  firstWordOf(part) === "create" && /\bbegin\s+atomic\b(?!\s+end\b)/i.test(codeOf(part))

/** An unknown text, such as a file's, becomes one empty statement, which counts as a write. */
export const of = (text: string | undefined): ReadonlyArray<Step> => {
  if (text === undefined) return [{ text: "" }]
  if (!text.includes(";")) return stepsOf(text)
  let isInBody = false
  return split(text).flatMap((part) => {
    const wasInBody = isInBody
    isInBody = wasInBody ? firstWordOf(part) !== "end" : opensBody(part)
    return wasInBody ? [] : stepsOf(part)
  })
}

export const mayRollBack = (text: string | undefined): boolean =>
  text === undefined ||
  (/\b(?:rollback|abort)\b/i.test(text) &&
    split(text).some((part) => ["rollback", "abort"].includes(firstWordOf(part))))
