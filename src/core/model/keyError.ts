import { KeyError } from "./GhostDBError.ts"

/** Returns the error for a key that no server can take, because it is not a well-formed string; otherwise undefined. */
export const keyError = (key: string): KeyError | undefined => {
  if (typeof key !== "string") return new KeyError({ key, reason: "NotAString" })
  return key.isWellFormed() ? undefined : new KeyError({ key, reason: "NotWellFormed" })
}
