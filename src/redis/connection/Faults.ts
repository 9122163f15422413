/** What the errors of servers and of `ioredis` mean for a command. */
import { ReplyError } from "ioredis"
import { failureOfSystemError } from "../../http/SystemError.js"
import type { Fault } from "../../model/GhostDBError.js"

/**
 * Whether the error is a server's reply. Its name is that of its class, which a bundler may change, and its class may be
 * that of another copy of `ioredis`. So either will do.
 */
export const isReply = (error: Error): boolean => error.name === "ReplyError" || error instanceof ReplyError

/** These replies are about this moment, so the same command may succeed soon. The last two are Envoy's. */
const passing =
  /^(LOADING|READONLY|CLUSTERDOWN|MASTERDOWN|TRYAGAIN|MOVED|ASK|BUSY|NOREPLICAS|MISCONF|ERR max number of clients|upstream failure|no upstream host)\b/

/** Whether the same command may succeed soon. */
export const isPassing = ({ detail, reason }: Fault): boolean =>
  reason === "BadReply" ? passing.test(detail) : reason !== "Deadline"

/** The error of a command in a script. Redis 6.2 wraps it into one of its own, whose code is always `ERR`. */
const unwrapped = (message: string): string =>
  message.replace(/^ERR Error running script .*user_script: ?\d+: (-?)/, (_, hasCode) => (hasCode ? "" : "ERR "))

/** Whether the server has become a replica. The client then reconnects, to find the new master. */
export const isDemoted = ({ message }: Error): boolean => unwrapped(message).startsWith("READONLY")

/** Whether the server has no such command, or none for this user. Proxies have their own words for it. */
export const isForbidden = (refusal: string): boolean => /^NOPERM|(unknown|unsupported) command/i.test(refusal)

const lacksRight = "NOPERM: the user lacks the right"

/** Whether a command, or one that its script calls, is refused whatever its key. */
export const lacksCommand = ({ detail }: Fault): boolean =>
  detail.startsWith(lacksRight) || /(unknown|unsupported) (redis )?command/i.test(detail)

const explained: { readonly [code: string]: string } = {
  NOAUTH: "NOAUTH: a password is needed",
  WRONGPASS: "WRONGPASS: the user or the password is wrong",
  NOPERM: "NOPERM: the user's rights do not include the command or the prefix",
  OOM: "OOM: the server is full, and its maxmemory-policy evicts nothing",
  READONLY: "READONLY: the server is a replica",
  MOVED: "MOVED: the server belongs to a Cluster, and the options lack cluster: true",
  CROSSSLOT: "CROSSSLOT: the server belongs to a Cluster, and the options lack cluster: true",
  CLUSTERDOWN: "CLUSTERDOWN: a part of the keys has no server",
  WRONGTYPE: "WRONGTYPE: the key holds something that is not a text"
}

const noCluster = "the server belongs to no Cluster: the options say cluster: true"
const noDatabase = "the server has no database of that number, which is at the end of the URL"

/** The arguments of the command that a server refuses, as `ioredis` adds them to the error. */
const argsOf = (error: Error): ReadonlyArray<unknown> => {
  const command: unknown = "command" in error ? error.command : undefined
  const args: unknown = typeof command === "object" && command !== null && "args" in command ? command.args : undefined
  return Array.isArray(args) ? args : []
}

/** Gives the first sentence of a refusal, or only its code if it quotes an argument, since keys may be secrets. */
export const refusalOf = (error: Error, args = argsOf(error)): string => {
  const message = unwrapped(error.message)
  if (message.includes("cluster support disabled")) return noCluster
  if (message.includes("DB index")) return noDatabase
  const [, forbidden] = /^(?:NOPERM|ERR ACL) .* to run the '([\w|-]+)' command/.exec(message) ?? []
  if (forbidden !== undefined) return `${lacksRight} +${forbidden}`
  if (message.includes("script can't run this command")) return `${lacksRight} to a command that a script calls`
  const code = /^[A-Z]+/.exec(message)?.[0] ?? "ERR"
  const [sentence = code] = message.split(/, with args|\.(?:\s|$)|[\r\n]/)
  const repeats = args.some((arg) => typeof arg === "string" && arg.length > 3 && sentence.includes(arg))
  return explained[code] ?? (repeats ? code : sentence)
}

/** Whether no Sentinel has named a server. */
export const isWithoutSentinel = ({ message }: Error): boolean => message.startsWith("All sentinels are unreachable")

/** Explains why no Sentinel has named a server, with the last one's refusal if there was one. */
const noSentinel = ({ message }: Error): Fault => {
  const [, code = ""] = /Last error: ([A-Z]+) /.exec(message) ?? []
  const refusal = explained[code]
  return {
    reason: "Reset",
    detail:
      refusal === undefined ? "no Sentinel answers and knows the servers' name" : `the Sentinels refuse: ${refusal}`
  }
}

/** No reply came for so long that the connection was closed. */
const silent: Fault = { reason: "AttemptTimeout", detail: "the server does not reply" }

/** The reason with which a silent connection is closed. */
export class SilenceError extends Error {}

/** The function or Effect that provides the user name or the password has failed. */
export class LoginError extends Error {}

/** Why a command or a connection failed; `otherwise` if the error does not say. */
export const faultOf = (error: unknown, otherwise: Fault): Fault => {
  if (!(error instanceof Error)) return otherwise
  const cause = "lastNodeError" in error && error.lastNodeError instanceof Error ? error.lastNodeError : error
  if (isReply(cause)) return { reason: "BadReply", detail: refusalOf(cause) }
  if (isWithoutSentinel(cause)) return noSentinel(cause)
  if (cause instanceof LoginError) return { reason: "Unreachable", detail: `there is no password: ${cause.message}` }
  if (cause instanceof SilenceError) return silent
  const fault = failureOfSystemError(cause)
  return fault.detail === "" ? otherwise : fault
}
