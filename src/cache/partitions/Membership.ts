/**
 * The membership record, by which clients gossip about the nodes that they cannot reach. Each node holds a copy. A
 * client **reports** a node as missing, and a client that reaches the node withdraws that report.
 *
 * Two records merge in any order to the same result, so clients need no more than `get` and `put`. The record is a
 * stored format, whose times are milliseconds since 1970. Pure.
 */
import * as Schema from "effect/Schema"

/** What is known of a node that some client could not reach. */
const Absence = Schema.Struct({
  node: Schema.String,
  /** It is odd while a report stands that the node is missing, and even once that is withdrawn. */
  round: Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 2 ** 30 })),
  /** When the latest report was made. */
  since: Schema.Finite,
  /**
   * Checksums of the lists of nodes that clients have used under that report. A client with another list may have sent
   * the missing node's writes to a node that this client does not know.
   */
  lists: Schema.optionalKey(Schema.Array(Schema.Int)),
  /**
   * The node's own entries that were loaded before this time may have missed a write, which went to another node in its
   * place and was not passed on.
   */
  distrusted: Schema.optionalKey(Schema.Finite)
})
type Absence = typeof Absence.Type

/** An absence whose `round` is odd. */
export type Report = Absence

const Span = Schema.Tuple([Schema.Finite, Schema.Finite])
export type Span = typeof Span.Type

const Membership = Schema.Struct({
  absences: Schema.Array(Absence),
  /** The periods during which reports stood that have since ended. A load in one may have used an old entry. */
  spans: Schema.Array(Span)
})
export type Membership = typeof Membership.Type

export const blank: Membership = { absences: [], spans: [] }

const isMembership = Schema.is(Membership)

export const of = (json: unknown): Membership => (isMembership(json) ? json : blank)

export const absenceOf = ({ absences }: Membership, node: string): Absence | undefined =>
  absences.find((absence) => absence.node === node)

/** The report that a node is missing, if one stands. */
export const reportOf = (record: Membership, node: string): Report | undefined => {
  const absence = absenceOf(record, node)
  return absence !== undefined && absence.round % 2 === 1 ? absence : undefined
}

/** Beyond so many spans, the oldest two become one. */
const maxSpans = 16

const joined = (spans: ReadonlyArray<Span>): ReadonlyArray<Span> => {
  const apart: Array<[number, number]> = []
  for (const [from, until] of spans.toSorted(([one], [other]) => one - other)) {
    const last = apart.at(-1)
    if (last !== undefined && from <= last[1]) last[1] = Math.max(last[1], until)
    else apart.push([from, until])
  }
  const [first, kept] = [apart[0], apart.slice(-maxSpans)]
  if (first !== undefined && kept[0] !== undefined) kept[0][0] = first[0]
  return kept
}

/** All that the records say together. It leaves out the nodes that are not among `nodes`. */
export const merge = (nodes: ReadonlyArray<string>, ...records: ReadonlyArray<Membership>): Membership => {
  const byNode = Map.groupBy(
    records.flatMap(({ absences }) => absences),
    ({ node }) => node
  )
  const absences = [...byNode]
    .filter(([node]) => nodes.includes(node))
    .map(([node, all]): Absence => {
      const round = all.reduce((round, one) => Math.max(round, one.round), 0)
      const latest = all.filter((one) => one.round === round)
      const since = latest.reduce((since, one) => Math.max(since, one.since), 0)
      const lists = [...new Set(latest.flatMap((one) => one.lists ?? []))].sort((one, other) => one - other)
      const distrusted = all.reduce((time, one) => Math.max(time, one.distrusted ?? time), -Infinity)
      return { node, round, since, lists, ...(Number.isFinite(distrusted) && { distrusted }) }
    })
    .sort((one, other) => (one.node < other.node ? -1 : 1))
  return { absences, spans: joined(records.flatMap(({ spans }) => spans)) }
}

/** Whether two results of {@link merge} say the same. */
export const isSame = (one: Membership, other: Membership): boolean => JSON.stringify(one) === JSON.stringify(other)

// Each of the following gives a change, which is to be merged.

/** A report that a node is missing. One that stands already begins anew. */
export const report = (record: Membership, node: string, now: number): Membership => {
  const round = (absenceOf(record, node)?.round ?? 0) | 1
  return { absences: [{ node, round, since: now }], spans: [] }
}

/** Records that a client with this list of nodes avoids the reported node. */
export const withNodeList = (report: Report, list: number): Membership => ({
  absences: [{ ...report, lists: [list] }],
  spans: []
})

/** A span begins so many milliseconds before its report, since writes precede the report, and clocks differ. */
const margin = 500

/** The span of a report that has ended. */
export const ended = ({ since }: Report, now: number): Membership => ({
  absences: [],
  spans: [[Math.min(since, now) - margin, now]]
})

/** The end of a report. `isWhole` says that the node has been told of all writes that it has missed. */
export const withdrawal = (report: Report, isWhole: boolean, now: number): Membership => ({
  ...ended(report, now),
  absences: [{ ...report, round: report.round + 1, ...(!isWhole && { distrusted: now }) }]
})
