/** Classifies the errors of the operating system as failures of a connection. */
import type { Failure } from "./Failure.ts"

const reasons: { readonly [code: string]: Failure["reason"] } = {
  ECONNREFUSED: "Refused",
  ConnectionRefused: "Refused",
  ENOTFOUND: "UnknownHost",
  EAI_AGAIN: "UnknownHost",
  EHOSTUNREACH: "Unreachable",
  EHOSTDOWN: "Unreachable",
  ENETUNREACH: "Unreachable",
  ENETDOWN: "Unreachable",
  EADDRNOTAVAIL: "Unreachable",
  EACCES: "Unreachable",
  ETIMEDOUT: "ConnectTimeout",
  UND_ERR_CONNECT_TIMEOUT: "ConnectTimeout",
  // This process or its system has run out of something: nothing is wrong with the node.
  EMFILE: "Overloaded",
  ENFILE: "Overloaded",
  ENOBUFS: "Overloaded",
  ENOMEM: "Overloaded",
  EAI_MEMORY: "Overloaded"
}

/**
 * Whether the system is out of ephemeral ports. On IPv6, the same code can also mean that the system has no address of
 * that family.
 */
const isOutOfPorts = (error: object): boolean =>
  "code" in error &&
  error.code === "EADDRNOTAVAIL" &&
  "address" in error &&
  typeof error.address === "string" &&
  !error.address.includes(":")

/** A library may have wrapped the system's error. `otherwise` is the reason for codes that are not about connecting. */
export const failureOfSystemError = (error: unknown, otherwise: Failure["reason"] = "Reset"): Failure => {
  for (let cause = error, depth = 0; typeof cause === "object" && cause !== null && depth < 5; depth++) {
    if ("code" in cause && typeof cause.code === "string") {
      const reason = isOutOfPorts(cause) ? "Overloaded" : (reasons[cause.code] ?? otherwise)
      return { reason, detail: cause.code }
    }
    cause = "cause" in cause ? cause.cause : undefined
  }
  return { reason: otherwise, detail: "" }
}
