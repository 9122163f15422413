/** The part of reading replies that all dialects share. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Answer from "../../core/model/Answer.js"
import type { Dialect } from "../../core/model/Dialect.js"
import type { FlushResult } from "../../core/model/GhostDBService.js"
import { isRecord, parse } from "../../core/model/JsonCodec.js"
import { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.js"
import type { Reply } from "../../core/model/Wire.js"
import type { Decoded } from "./Protocol.js"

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

/** The fault for a request that the node, or a proxy in front of it, has refused. A refusal shows that it is alive. */
const refused = (status: number, detail: string): Decoded<never> => ({
  ok: false,
  fault: { reason: "BadReply", detail, status }
})

/** Reads a reply with another HTTP status than 200. */
export const notOk = ({ status }: Reply): Decoded<never> => {
  const detail = `HTTP status ${status}`
  if (status < 400 || status > 499) return bad(detail)
  const advised = advice[status]
  return refused(status, advised === undefined ? detail : `${detail}: ${advised}`)
}

/**
 * The fault for a reply with `INVALID_REQUEST_ERR`, by which a node refuses a request in a dialect without HTTP
 * statuses.
 */
export const invalidRequest: Decoded<never> = refused(400, "INVALID_REQUEST_ERR")

// The fault for a reply whose message the command does not expect. It does not quote the message, which may contain a
// stored value.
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

/** The most rows of metrics in a reply. A server keeps some thousand. */
const mostRows = 100_000

/**
 * Makes a reader for rows of metrics of the class `type`. The field `Timestamp` is text, all others are numbers, and a
 * missing field gets its default.
 */
const rows = <Row extends object>(type: {
  readonly prototype: Row
  readonly fields: object
}): ((u: unknown) => Decoded<ReadonlyArray<Row>>) => {
  const defaults = Object.keys(type.fields).map((name) => [name, name === "Timestamp" ? "" : 0] as const)
  // Rows are read without the class's schema, which takes 50 times as long as parsing them.
  const read = (from: unknown): Row | undefined => {
    if (!isRecord(from)) return undefined
    const row: Record<string, unknown> = Object.create(type.prototype)
    for (const [name, missing] of defaults) {
      const value = from[name] ?? missing
      if (typeof value !== typeof missing) return undefined
      row[name] = value
    }
    // The cast is safe because the row has each field of the class, with a value of its type.
    return row as Row
  }
  return (u) => {
    if (u === null) return ok([])
    if (!Array.isArray(u)) return bad("malformed metrics")
    if (u.length > mostRows) return bad(`more than ${mostRows} rows of metrics`)
    const decoded = u.map(read)
    return decoded.every((row) => row !== undefined) ? ok(decoded) : bad("malformed metrics")
  }
}

export const snitchRows = rows<SnitchMetrics>(SnitchMetrics)

export const watchdogRows = rows<WatchdogMetrics>(WatchdogMetrics)

export const none: Decoded<Option.Option<never>> = ok(Option.none())

export const miss: Decoded<Answer.Miss> = ok(Answer.miss)

/**
 * The path of the first member of `u` that does not match its schema in `fields`, for an error message. The member's
 * value is left out, since it may be a user's data. Empty if `u` is not an object.
 */
const misfit = (fields: Schema.Struct.Fields, u: unknown): string => {
  if (!isRecord(u)) return ""
  for (const [name, member] of Object.entries(fields)) {
    if (!Schema.isSchema(member) || (name in u && Schema.is(member)(u[name]))) continue
    const inner = "fields" in member ? misfit(member.fields as Schema.Struct.Fields, u[name]) : ""
    return inner === "" ? name : `${name}.${inner}`
  }
  return ""
}

/**
 * Makes readers for replies whose body is JSON of the schema `envelope`. A reader checks the HTTP status and the
 * schema, and then passes the parsed body to `read`. `dialect` is only for the error message.
 */
export const enveloped = <T, I>(
  envelope: Schema.Schema<T, I> & { readonly fields: Schema.Struct.Fields },
  dialect: Dialect
): (<A>(read: (reply: T) => Decoded<A>) => (reply: Reply) => Decoded<A>) => {
  const fits = Schema.is(envelope)
  return (read) => (reply) => {
    if (reply.status !== 200) return notOk(reply)
    const parsed: unknown = parse(reply.body)
    if (fits(parsed)) return read(parsed)
    const member = misfit(envelope.fields, parsed)
    return bad(`the body is not a ${dialect} reply${member === "" ? "" : `: see its ${member}`}`)
  }
}
