import { KeyError } from "./GhostDBError.js"

/** What is wrong with a key on any server. */
export const keyError = (key: string): KeyError | undefined => {
  if (typeof key !== "string") return new KeyError({ key, reason: "NotAString" })
  return key.isWellFormed() ? undefined : new KeyError({ key, reason: "NotWellFormed" })
}
