/** What can be shown of an HTTP client's error. Its message is not shown: it may contain secrets, such as the URL. */
import * as Predicate from "effect/Predicate"

/** The reason of an HTTP client's error, such as `Transport`, `Decode` or `EmptyBody`. */
export const reasonOf = (error: unknown): string => {
  const reason = Predicate.hasProperty(error, "reason") ? error.reason : undefined
  const tag = Predicate.hasProperty(reason, "_tag") ? reason._tag : undefined
  return Predicate.isString(tag) ? tag.replace(/Error$/, "") : "unknown"
}

export const statusOf = (error: unknown): number | undefined => {
  const response = Predicate.hasProperty(error, "response") ? error.response : undefined
  const status = Predicate.hasProperty(response, "status") ? response.status : undefined
  return Predicate.isNumber(status) ? status : undefined
}

export const causeOf = (error: unknown): unknown => {
  const reason = Predicate.hasProperty(error, "reason") ? error.reason : undefined
  const holder = Predicate.hasProperty(reason, "cause") ? reason : error
  return Predicate.hasProperty(holder, "cause") ? holder.cause : undefined
}

/** The system's error code, such as ECONNREFUSED. */
export const codeOf = (error: unknown): string | undefined => {
  if (Predicate.hasProperty(error, "code") && Predicate.isString(error.code)) return error.code
  const cause = causeOf(error)
  return cause === undefined ? undefined : codeOf(cause)
}
