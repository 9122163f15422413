/** The part of reading nodes' replies that all dialects (versions of GhostDB's protocol) share. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Answer from "../../core/model/Answer.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import { decodeRedirect, type Redirect } from "../../core/model/FallbackFields.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { FlushResult } from "../../core/model/GhostDBService.ts"
import { isRecord, parse } from "../../core/model/JsonCodec.ts"
import { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"
import type { Reply } from "../../core/model/Wire.ts"
import { isRedirect } from "./Extensions.ts"

/**
 * A node has not carried a command out, and asks the client to do something first, such as telling it which writes it
 * has missed. Users never see this.
 */
export interface Redirected {
  readonly reason: "Redirected"
  readonly redirect: Redirect
}

export type Decoded<A> =
  { readonly ok: true; readonly answer: A } | { readonly ok: false; readonly fault: Fault | Redirected }

export type ReplyReader<A> = (reply: Reply) => Decoded<A>

/** Reads the parsed body of a reply, which is undefined if the body is not JSON. */
export type DocumentReader<A> = (document: unknown) => Decoded<A>

export const ok = <A>(answer: A): Decoded<A> => ({ ok: true, answer })

export const bad = (detail: string): Decoded<never> => ({ ok: false, fault: { reason: "BadReply", detail } })

/** What a user can do about a refused request. */
const advice: { readonly [status: number]: string } = {
  401: "the node wants credentials, or others: see the option `headers`",
  403: "the node forbids the request",
  407: "a proxy wants credentials, or others: see the option `headers`",
  413: "the request is too large for the node",
  429: "the node has had too many requests",
  431: "the option `headers` is too long for the node"
}

/**
 * The fault for another HTTP status than 200. It has a `status` if the node, or a proxy in front of it, has refused the
 * request, which shows that it is alive.
 */
export const faultOfStatus = (status: number): Fault => {
  const detail = `HTTP status ${status}`
  if (status < 400 || status > 499) return { reason: "BadReply", detail }
  const advised = advice[status]
  return { reason: "BadReply", detail: advised === undefined ? detail : `${detail}: ${advised}`, status }
}

export const notOk = ({ status }: Reply): Decoded<never> => ({ ok: false, fault: faultOfStatus(status) })

/** By `INVALID_REQUEST_ERR`, a node refuses a request in a dialect that does not use HTTP statuses. */
export const invalidRequest: Decoded<never> = {
  ok: false,
  fault: { reason: "BadReply", detail: "INVALID_REQUEST_ERR", status: 400 }
}

// The fault for a message that the command does not expect. It is not quoted, since it may contain a stored value.
export const unexpected: Decoded<never> = bad("the message is not an outcome of the command")

const outcome = <A extends string>(outcomes: ReadonlyArray<A>) => {
  const byMessage = new Map<string, Decoded<A>>(outcomes.map((name) => [name, ok(name)]))
  return (message: string): Decoded<A> => byMessage.get(message) ?? unexpected
}

export const storeOutcome = outcome(["STORED", "NOT_STORED"])

export const deleteOutcome = outcome(["REMOVED", "NOT_FOUND"])

const flushed = outcome(["FLUSHED", "ERR_FLUSH"])

export const flushOutcome = (message: string): Decoded<FlushResult> =>
  flushed(message === "FLUSH" ? "FLUSHED" : message)

/** Whether a reply's body answers some command on a key: by its `Message`, or as a v1 server's key and value. */
export const answersKey: (document: unknown) => boolean = Schema.is(
  Schema.Union([
    Schema.Struct({ Message: Schema.Literals(["OK", "CACHE_MISS", "STORED", "NOT_STORED", "REMOVED", "NOT_FOUND"]) }),
    Schema.Struct({ Key: Schema.String, Value: Schema.String })
  ])
)

/** The most rows of metrics in a reply. A server keeps some thousand. */
const maxRows = 100_000

/** A server that has no rows yet sends `null`. */
const rows = <Row, I>(row: Schema.Codec<Row, I>): DocumentReader<ReadonlyArray<Row>> => {
  const decode = Schema.decodeUnknownOption(Schema.NullOr(Schema.Array(row)))
  return (document) => {
    if (Array.isArray(document) && document.length > maxRows) return bad(`more than ${maxRows} rows of metrics`)
    return Option.match(decode(document), { onNone: () => bad("malformed metrics"), onSome: (all) => ok(all ?? []) })
  }
}

export const snitchRows = rows(SnitchMetrics)

export const watchdogRows = rows(WatchdogMetrics)

export const none: Decoded<Option.Option<never>> = ok(Option.none())

export const miss: Decoded<Answer.Miss> = ok(Answer.miss)

/**
 * The path of the first member of `u` that does not match its schema in `fields`, for an error message. The member's
 * value is left out, since it may be a user's data. Empty if `u` is not an object.
 */
const firstInvalidMember = (fields: Schema.Struct.Fields, u: unknown): string => {
  if (!isRecord(u)) return ""
  for (const [name, member] of Object.entries(fields)) {
    if (!Schema.isSchema(member) || (name in u && Schema.is(member)(u[name]))) continue
    const inner = "fields" in member ? firstInvalidMember(member.fields as Schema.Struct.Fields, u[name]) : ""
    return inner === "" ? name : `${name}.${inner}`
  }
  return ""
}

export const fromJson =
  <A>(read: DocumentReader<A>): ReplyReader<A> =>
  (reply) =>
    reply.status === 200 ? read(parse(reply.body)) : notOk(reply)

/**
 * Makes readers for documents of the schema `envelope`, which pass a document that fits to `read`. A node may send a
 * redirect in its place. `dialect` is only for the error message.
 */
export const enveloped = <T, I>(
  envelope: Schema.ConstraintCodec<T, I> & NoInfer<Schema.Codec<T, I>> & { readonly fields: Schema.Struct.Fields },
  dialect: Dialect
): (<A>(read: (reply: T) => Decoded<A>) => DocumentReader<A>) => {
  const fits = Schema.is(envelope)
  return (read) => (document) => {
    if (fits(document)) return read(document)
    if (isRedirect(document)) return redirected(document.Returned)
    const member = firstInvalidMember(envelope.fields, document)
    return bad(`the body is not a ${dialect} reply${member === "" ? "" : `: see its ${member}`}`)
  }
}

const redirected = (text: string): Decoded<never> => {
  const redirect = decodeRedirect(text)
  return redirect === undefined
    ? bad("the redirect is malformed")
    : { ok: false, fault: { reason: "Redirected", redirect } }
}
