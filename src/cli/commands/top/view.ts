/** Renders the screen of `top` as lines that fit the terminal. Pure. */
import * as DateTime from "effect/DateTime"
import { type Known, type NodeSnapshot, type Snapshot, unhealthyFirst } from "../../reports/MonitorSnapshot.ts"
import {
  bytes,
  type Cell,
  type Column,
  count,
  cut,
  escapeControls,
  gap,
  milliseconds,
  type Paint,
  painter,
  percent,
  rate,
  type Style,
  span,
  sparkline,
  table
} from "../../terminal/output.ts"
import type { Model, Sort } from "./model.ts"

/** The size of the terminal, in characters. */
export interface Size {
  readonly columns: number
  readonly rows: number
}

const orNaN = (known: Known): number => known ?? Number.NaN

const clock = (at: number): string =>
  DateTime.formatLocal(DateTime.makeUnsafe(at), { timeStyle: "medium", locale: "en-GB" })

const descending = (key: (node: NodeSnapshot) => Known) => (a: NodeSnapshot, b: NodeSnapshot) =>
  (key(b) ?? -1) - (key(a) ?? -1)

const orders: { readonly [sort in Sort]: (a: NodeSnapshot, b: NodeSnapshot) => number } = {
  state: unhealthyFirst,
  node: (a, b) => (a.node < b.node ? -1 : 1),
  time: descending(({ lastMillis }) => lastMillis),
  entries: descending(({ entries }) => entries),
  requests: descending(({ requestsPerSecond }) => requestsPerSecond)
}

export const shownNodes = ({ nodes }: Snapshot, { filter, sort }: Model): ReadonlyArray<NodeSnapshot> =>
  nodes.filter(({ node }) => node.includes(filter)).sort(orders[sort])

const styles: { readonly [status in NodeSnapshot["status"]]: Style } = {
  dead: "red",
  unknown: "dim",
  slow: "yellow",
  live: "green"
}

const stateText = (node: NodeSnapshot, now: number): string => {
  if (node.status === "dead") return `dead ${span(now - node.since)}`
  return [node.status, node.dialect, node.leads ? "leader" : ""].join(" ").trimEnd()
}

interface NodeColumn extends Column {
  readonly cell: (node: NodeSnapshot, now: number) => Cell
  /** On a narrow terminal, columns with higher numbers are left out first, all those with the same number together. */
  readonly priority: number
}

const right = (title: string, priority: number, cell: NodeColumn["cell"]): NodeColumn => ({
  title,
  align: "right",
  priority,
  cell
})

const memoryColumns: ReadonlyArray<NodeColumn> = [
  right("MEMORY", 2, ({ memory }) => (memory === undefined ? "-" : `${bytes(memory.bytes)}/${bytes(memory.maxBytes)}`)),
  right("EVICTED", 2, ({ memory }) => count(memory?.evictions ?? Number.NaN))
]

/** The columns for these nodes. Those of memory are left out if no node tells it, as GhostDB's Go servers do not. */
const columnsFor = (nodes: ReadonlyArray<NodeSnapshot>): ReadonlyArray<NodeColumn> => [
  { title: "NODE", priority: 0, cell: ({ node }) => node },
  { title: "STATE", priority: 0, cell: (node, now) => ({ text: stateText(node, now), style: styles[node.status] }) },
  right("TIME", 1, ({ lastMillis }) => milliseconds(orNaN(lastMillis))),
  right("P99", 5, ({ p99Millis }) => milliseconds(orNaN(p99Millis))),
  right("ENTRIES", 2, ({ entries }) => count(orNaN(entries))),
  ...(nodes.some(({ memory }) => memory !== undefined) ? memoryColumns : []),
  right("REQ/S", 3, ({ requestsPerSecond }) => rate(orNaN(requestsPerSecond))),
  right("HIT", 4, ({ hitRate }) => percent(orNaN(hitRate))),
  right("HEAP", 6, ({ heapBytes }) => bytes(orNaN(heapBytes))),
  right("AGE", 3, ({ rowAgeMillis }) => (rowAgeMillis === null ? "-" : span(rowAgeMillis)))
]

const widthOf = (lines: ReadonlyArray<string>): number => Math.max(...lines.map((line) => line.length))

const minTrendWidth = 8

/**
 * Renders the table of nodes for a terminal that is `columns` characters wide. Whole columns are left out if it is
 * narrow, and the sparkline of round trips takes the remaining width. A dead node's row shows why it is dead in place
 * of its figures. `visible` has the range of `nodes` to show, and the index of the selected node.
 */
const nodeTable = (
  nodes: ReadonlyArray<NodeSnapshot>,
  visible: { readonly from: number; readonly to: number; readonly selected: number },
  now: number,
  columns: number,
  paint: Paint
): ReadonlyArray<string> => {
  const nodeColumns = columnsFor(nodes)
  const cells = nodes.map((node) => nodeColumns.map(({ cell }) => cell(node, now)))
  // The widths are computed from all nodes, and not only the visible ones, so that columns do not move while scrolling.
  const widths = nodeColumns.map((column, i) =>
    widthOf(
      table(
        [column],
        cells.map((row) => [row[i] ?? ""]),
        painter(false)
      )
    )
  )
  const widthUpTo = (maxPriority: number): number =>
    nodeColumns.reduce(
      (sum, { priority }, i) => (priority <= maxPriority ? sum + (widths[i] ?? 0) + gap.length : sum),
      -gap.length
    )
  const maxPriority = [6, 5, 4, 3, 2, 1].find((maxPriority) => widthUpTo(maxPriority) <= columns) ?? 0
  const kept = nodeColumns.flatMap((column, i) => (column.priority <= maxPriority ? [{ column, i }] : []))
  const trendWidth = columns - widthUpTo(maxPriority) - gap.length
  const hasTrend = trendWidth >= minTrendWidth
  // All sparklines share one scale, whose top is `high`. Otherwise a fast node's would look like a slow node's.
  const high = Math.max(
    ...nodes.flatMap(({ roundTrips }) => roundTrips.slice(-trendWidth).map((millis) => millis ?? 0)),
    1
  )
  const shown = nodes.slice(visible.from, visible.to)
  const rows = shown.map((node, at): ReadonlyArray<Cell> => {
    const row = cells[visible.from + at] ?? []
    const trend = sparkline(node.roundTrips.map(orNaN), trendWidth, { high })
    return [...kept.map(({ i }) => row[i] ?? ""), ...(hasTrend ? [{ text: trend, style: "cyan" as const }] : [])]
  })
  const padded = kept.map(({ column, i }) => ({
    ...column,
    title: column.title.padEnd(column.align ? 0 : (widths[i] ?? 0))
  }))
  const lines = table(
    [
      ...padded.map((column, i) => ({
        ...column,
        title: column.align === "right" ? column.title.padStart(widths[kept[i]?.i ?? 0] ?? 0) : column.title
      })),
      ...(hasTrend ? [{ title: "ROUND TRIP" }] : [])
    ],
    rows,
    paint
  )
  const reasons = table(
    [...padded.slice(0, 2), { title: "" }],
    shown.map(({ detail }, at) => [
      ...(cells[visible.from + at] ?? []).slice(0, 2),
      { text: detail ?? "", style: "red" }
    ]),
    paint
  )
  const linesOfAll = lines.map((line, i) => (shown[i - 1]?.status === "dead" ? (reasons[i] ?? line) : line))
  return linesOfAll.map((line, i) => (i === visible.selected - visible.from + 1 ? paint("inverse", line) : line))
}

const totalsLine = (snapshot: Snapshot, paint: Paint, columns: number): string => {
  const { entries, hitRate, live, medianMillis, nodes, placement, requestsPerSecond, totals } = snapshot
  const dead = nodes.filter(({ status }) => status === "dead").length
  const text = [
    paint(dead > 0 ? "red" : "green", `${live} of ${nodes.length} live`),
    `${count(orNaN(entries))} ${entries === 1 ? "entry" : "entries"}`,
    `${rate(orNaN(requestsPerSecond))} req/s`,
    hitRate === null ? "" : `${percent(hitRate)} hit`,
    milliseconds(orNaN(medianMillis)),
    placement === "ring" ? "" : placement
  ]
    .filter((part) => part !== "")
    .join(gap)
  const width = columns - text.replace(/\u001b\[\d*m/g, "").length - gap.length
  const requests = totals.map(({ requests }) => orNaN(requests))
  const history = requests.some((value) => !Number.isNaN(value)) ? requests : totals.map(({ millis }) => orNaN(millis))
  return width < minTrendWidth ? text : `${text}${gap}${paint("cyan", sparkline(history, width))}`
}

const eventLines = ({ events }: Snapshot, paint: Paint): ReadonlyArray<string> =>
  events.length === 0
    ? [paint("dim", "no events since top was started")]
    : events.toReversed().map(({ at, detail, kind, node }) => {
        const style = kind === "dead" ? "red" : kind === "live" ? "green" : "bold"
        return `${paint("dim", clock(at))}${gap}${paint(style, kind)}${gap}${escapeControls(node)}${gap}${escapeControls(detail)}`
      })

const detailLines = (snapshot: Snapshot, node: NodeSnapshot | undefined, paint: Paint, width: number) => {
  if (node === undefined) return [paint("dim", "no node is selected")]
  const { memory } = node
  const usage =
    memory === undefined
      ? ""
      : ` in ${bytes(memory.bytes)} of ${bytes(memory.maxBytes)}, ${count(memory.evictions)} evicted`
  const pairs: ReadonlyArray<readonly [string, string]> = [
    ["state", paint(styles[node.status], stateText(node, snapshot.time))],
    ["since", `${clock(node.since)}, ${span(snapshot.time - node.since)} ago`],
    ...(node.detail === null ? [] : [["why", node.detail] as const]),
    ["pings", `${count(node.pings)}, ${count(node.lost)} lost`],
    [
      "round trip",
      `${milliseconds(orNaN(node.lastMillis))}, median ${milliseconds(orNaN(node.medianMillis))}, p99 ${milliseconds(orNaN(node.p99Millis))}`
    ],
    ["", paint("cyan", sparkline(node.roundTrips.map(orNaN), width - 14))],
    ["entries", `${count(orNaN(node.entries))}${usage}`],
    [
      "row",
      node.rowAgeMillis === null
        ? "none yet"
        : `${span(node.rowAgeMillis)} old${node.rowPeriodMillis === null ? "" : `, one every ${span(node.rowPeriodMillis)}`}`
    ],
    ["requests", `${rate(orNaN(node.requestsPerSecond))} a second, ${percent(orNaN(node.hitRate))} of gets hit`],
    ["", paint("cyan", sparkline(node.requests.map(orNaN), width - 14))],
    ["process", `${bytes(orNaN(node.heapBytes))} of heap, ${bytes(orNaN(node.systemBytes))} from the system`],
    ["", paint("cyan", sparkline(node.heap.map(orNaN), width - 14, { from: "least" }))]
  ]
  const own = { ...snapshot, events: snapshot.events.filter((event) => event.node === node.node) }
  return [
    paint("bold", escapeControls(node.node)),
    ...pairs.map(([name, text]) => `  ${name.padEnd(10)}${gap}${text}`),
    "",
    ...eventLines(own, paint)
  ]
}

const helpLines: ReadonlyArray<string> = [
  "↑ ↓ j k   select; page up and down, home and end",
  "enter     the selected node, and back",
  "s         sort: by state, node, time, entries, requests",
  "/         show only nodes with a text in their address; escape clears it",
  "p, space  pause",
  "e         events",
  "q         quit",
  "",
  "TIME is the last round trip, measured here; ROUND TRIP is its history, one scale for all.",
  "MEMORY is what the entries use, and its limit; EVICTED counts since the node's start.",
  "REQ/S, HIT and HEAP come from rows that each node records itself,",
  "on real servers every 5 minutes: AGE is the age of the last one."
]

/** The index of the first visible row, if `rows` of `all` rows fit on the screen. */
const windowStart = (selected: number, rows: number, all: number): number =>
  Math.min(Math.max(selected - Math.floor(rows / 2), 0), Math.max(all - rows, 0))

const nodeLines = (snapshot: Snapshot, model: Model, size: Size, room: number, paint: Paint, hasSelection: boolean) => {
  const nodes = shownNodes(snapshot, model)
  const selected = Math.min(model.selected, nodes.length - 1)
  const shownCount = nodes.length + 1 <= room ? nodes.length : Math.max(room - 2, 0)
  const from = windowStart(selected, shownCount, nodes.length)
  // The index -2 selects no line. With -1, the line of titles would be selected.
  const visible = { from, to: from + shownCount, selected: hasSelection ? selected : -2 }
  const lines = nodeTable(nodes, visible, snapshot.time, size.columns, paint)
  const hidden = nodes.length - shownCount
  return hidden <= 0
    ? lines
    : [...lines, paint("dim", `${from} above, ${hidden - from} below of ${nodes.length}${from === 0 ? "" : " ↑"} ↓`)]
}

/**
 * Renders the whole screen as lines. `source` says where the list of nodes comes from, for the heading. `interactive`
 * is false for `--once`, where there is no key to press and every node has a line.
 */
export const view = (
  snapshot: Snapshot,
  model: Model,
  source: string,
  size: Size,
  paint: Paint,
  interactive = true
): ReadonlyArray<string> => {
  const flags = [
    model.paused ? paint("yellow", "paused") : "",
    model.sort === "state" ? "" : `by ${model.sort}`,
    model.filter === "" && !model.typing ? "" : `/${escapeControls(model.filter)}${model.typing ? "_" : ""}`
  ].filter((text) => text !== "")
  const head = [
    [paint("bold", "ghostdb top"), escapeControls(source), clock(snapshot.time), ...flags].join(gap),
    totalsLine(snapshot, paint, size.columns),
    ""
  ]
  const foot = interactive
    ? ["", paint("dim", "q quit  s sort  / filter  p pause  enter detail  e events  ? help")]
    : []
  const room = interactive ? Math.max(size.rows - head.length - foot.length, 0) : Number.MAX_SAFE_INTEGER
  const nodes = shownNodes(snapshot, model)
  const body = {
    nodes: () => nodeLines(snapshot, model, size, room, paint, interactive),
    detail: () => detailLines(snapshot, nodes[Math.min(model.selected, nodes.length - 1)], paint, size.columns),
    events: () => eventLines(snapshot, paint),
    help: () => helpLines
  }[model.page]()
  const lines = [...head, ...body.slice(0, room), ...foot]
  return (interactive ? lines.slice(0, size.rows) : lines).map((line) => cut(line, size.columns))
}
