/** Describes in a few words why a node did not answer, or why a file cannot be used. Pure. */
import type { PlatformError } from "effect/PlatformError"
import { type Fault, isAboutTls, isHangUp } from "../../core/model/GhostDBError.ts"
import { passwordVariable } from "../line/values.ts"
import { escapeControls } from "./escape.ts"

const words: { readonly [reason in Fault["reason"]]: string } = {
  Refused: "connection refused: nothing listens there",
  Unreachable: "unreachable",
  UnknownHost: "unknown host",
  ConnectTimeout: "no connection in time",
  Reset: "the connection broke",
  AttemptTimeout: "accepts, but does not answer in time",
  BadReply: "answers, but not as a GhostDB node",
  NotLeader: "not the leader",
  Deadline: "out of time",
  ReplyTooLarge: "the reply is too large",
  QueueTimeout: "out of time before the request was sent",
  Overloaded: "this client was too busy"
}

/** The reasons whose text in `words` says enough, so that the fault's `detail` is not printed. */
const obvious: ReadonlySet<Fault["reason"]> = new Set(["Refused", "UnknownHost", "ConnectTimeout", "AttemptTimeout"])

/** The library's messages name options of the API. These phrases replace them on the command line. */
const translations: ReadonlyArray<readonly [ofClient: string | RegExp, ofCommand: string]> = [
  ["the option `headers`", "$GHOSTDB_TOKEN, --header and $GHOSTDB_HEADERS"],
  ["the options `protocol` and `tls`", "--tls and --ca"],
  [/`protocol: \\?"https\\?"`/g, "--tls"],
  ["needs `Redis.layer`", "needs --store redis://… here and `Redis.layer` in a program"],
  ["a longer attemptTimeout or smaller values", "smaller values"],
  ["and the options lack cluster: true", "so give the URLs of two of its nodes"],
  ["the options say cluster: true", "give one URL, or add --sentinel NAME if these are Sentinels"],
  [" or in the client's db", ""],
  [/\burl (must name|has a character)/g, "the URL $1"],
  ["use the option password", `use $${passwordVariable}`],
  [": there are options in their place", ""],
  [/give the layer (?:one, as )?prefix: /g, "give --prefix "],
  [/^tls\.(ca|cert|key) /g, "--$1 "]
]

export const withCliOptionNames = (text: string): string =>
  translations.reduce((text, [ofClient, ofCommand]) => text.replaceAll(ofClient, ofCommand), text)

/** Describes a fault in one line: `connection refused: nothing listens there`, `TLS: SELF_SIGNED_CERT_IN_CHAIN`. */
export const faultText = ({ detail, reason, status }: Fault): string => {
  if (status !== undefined) return `answers, but refuses the request (${escapeControls(withCliOptionNames(detail))})`
  if (isHangUp({ detail, reason })) return `${words[reason]} (${escapeControls(detail)}): if this is Redis, use --store`
  if (!obvious.has(reason) && isAboutTls(detail)) {
    const text = escapeControls(withCliOptionNames(detail))
    return text.includes("TLS ") ? text : `TLS: ${text}`
  }
  return obvious.has(reason) || detail === "" ? words[reason] : `${words[reason]} (${escapeControls(detail)})`
}

/** Describes a failed operation on a file with the system's reason, since Effect calls a full disk only `Unknown`. */
export const fileErrorText = ({ cause, message }: PlatformError): string =>
  cause instanceof Error ? `${message}: ${cause.message}` : message
