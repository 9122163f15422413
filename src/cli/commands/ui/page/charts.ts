/** The charts: a line for each node, which has the same colour and dashes in all of them. */
import type { Known, NodeSnapshot, Snapshot } from "../../../reports/MonitorSnapshot.ts"
import { address, byId, type Child, element, setText, svg } from "./dom.ts"
import { bytes, count, duration, millis } from "./format.ts"
import { axisTop, type Point, summed, type TimeRange, timeLines, timeRange } from "./series.ts"

const width = 240
const height = 60

const highest = (values: ReadonlyArray<Known>): number =>
  values.reduce<number>((high, value) => Math.max(high, value ?? 0), 0)

/** The SVG path through the points, with gaps for unknown values. */
export const linePath = (points: ReadonlyArray<Point>, high: number, width: number, height: number): string => {
  let pen = "M"
  return points
    .map(([x, value]) => {
      if (value === null) {
        pen = "M"
        return ""
      }
      const y = height * (1 - (high > 0 ? Math.min(value / high, 1) : 0))
      const step = `${pen}${(x * width).toFixed(1)} ${y.toFixed(1)}`
      pen = "L"
      return step
    })
    .join("")
}

// The look of a node

const colours = 6
const dashes = ["", "7 3", "2 3", "10 3 2 3", "5 2 2 2 2 2"]

/** There are 30 combinations. The dashes are for people who cannot tell colours apart. */
const lookOf = (i: number): Readonly<Record<string, string>> => ({
  class: `colour${i % colours}`,
  "stroke-dasharray": dashes[(i + Math.floor(i / colours)) % dashes.length] ?? ""
})

/** A node's index in the nodes file selects its look, which therefore does not change with its state. */
let positions = new Map<string, number>()

const looks = (node: string) => lookOf(positions.get(node) ?? 0)

let highlighted: string | undefined

const showHighlighted = (): void => {
  for (const line of document.querySelectorAll<SVGElement>("#charts [data-node]")) {
    line.classList.toggle("faded", highlighted !== undefined && line.dataset.node !== highlighted)
  }
}

/** Fades the lines of all other nodes while the pointer or the focus is on the element. */
export const highlights = (target: HTMLElement, node: string): void => {
  const set = (next: string | undefined) => () => {
    highlighted = next
    showHighlighted()
  }
  for (const name of ["pointerenter", "focus"]) target.addEventListener(name, set(node))
  for (const name of ["pointerleave", "blur"]) target.addEventListener(name, set(undefined))
}

let lastLegend = ""

const showLegend = (nodes: ReadonlyArray<NodeSnapshot>): void => {
  const names = nodes.map(({ node }) => node)
  const next = names.join("\n")
  if (next === lastLegend) return
  lastLegend = next
  positions = new Map(names.map((node, i) => [node, i]))
  byId("legend").replaceChildren(
    ...names.map((node) => {
      const entry = element("li", "", sampleOf(looks(node)), address(node))
      entry.tabIndex = 0
      highlights(entry, node)
      return entry
    })
  )
}

// A chart

interface Line {
  /** The node that the line shows; undefined for the whole cluster. */
  readonly node?: string
  readonly look: Readonly<Record<string, string>>
  readonly points: ReadonlyArray<Point>
}

interface Plot {
  readonly lines: ReadonlyArray<Line>
  readonly xLabels: ReadonlyArray<string>
}

/** A vertical axis: where it ends, given the highest value, and how its labels are written. */
interface Axis {
  readonly top: (highest: number) => number
  readonly label: (value: number) => string
}

const countAxis: Axis = {
  top: (highest) => axisTop(Math.max(highest, 2)),
  label: (value) => value.toLocaleString("en-US", { notation: "compact" })
}

const bytesAxis: Axis = {
  top: (highest) => 2 ** Math.ceil(Math.log2(Math.max(highest, 2))),
  label: (value) => bytes(value).replace(".0", "")
}

const millisAxis: Axis = {
  top: (highest) => axisTop(highest || 1),
  label: (value) => millis(value).replace(".0", "")
}

const timeLabels = (range: TimeRange | undefined): ReadonlyArray<string> =>
  range?.map((time) => new Date(time).toLocaleTimeString()) ?? ["No data yet"]

const setLabels = (axis: HTMLElement, labels: ReadonlyArray<string>): void => {
  if (axis.textContent !== labels.join("")) axis.replaceChildren(...labels.map((label) => element("span", "", label)))
}

const draw = (path: Element, { look, node }: Line, d: string): void => {
  for (const [name, value] of Object.entries({ ...look, d })) path.setAttribute(name, value)
  if (node === undefined) path.removeAttribute("data-node")
  else path.setAttribute("data-node", node)
}

/** Draws a short line with this colour and these dashes, for a legend. */
const sampleOf = (look: Readonly<Record<string, string>>): SVGElement => {
  const sample = svg("svg", { class: "sample", viewBox: "0 0 36 8", "aria-hidden": "true" })
  sample.append(svg("path", { ...look, d: "M0 4H36" }))
  return sample
}

/** Adds a chart to the page, and returns the function that draws it. `latest` is a text for the caption. */
const makeChart = (title: string, axis: Axis, legend: ReadonlyArray<Child> = [title]) => {
  const [value, yAxis, xAxis] = [element("b", ""), element("div", "y-axis"), element("div", "x-axis")]
  const drawing = svg("svg", {
    viewBox: `0 0 ${width} ${height}`,
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": title
  })
  byId("charts").append(
    element("figure", "", element("figcaption", "", element("span", "", ...legend), value), yAxis, drawing, xAxis)
  )
  return ({ lines, xLabels }: Plot, latest: string): void => {
    setText(value, latest)
    const high = axis.top(highest(lines.flatMap(({ points }) => points.map(([, value]) => value))))
    setLabels(yAxis, [axis.label(high), axis.label(high / 2), "0"])
    setLabels(xAxis, xLabels)
    while (drawing.children.length > lines.length) drawing.lastChild?.remove()
    lines.forEach((line, i) => {
      const path = drawing.children[i] ?? drawing.appendChild(svg("path", {}))
      draw(path, line, linePath(line.points, high, width, height))
    })
  }
}

/** The bars of a bar chart, one for each node. Each is a thick vertical line from 0 to the node's value. */
const bars = (nodes: ReadonlyArray<NodeSnapshot>, values: (node: NodeSnapshot) => Known): ReadonlyArray<Line> =>
  nodes.map((node, i) => {
    const x = (i + 0.5) / nodes.length
    const { class: colour = "" } = looks(node.node)
    const value = values(node)
    return {
      node: node.node,
      look: { class: `bar ${colour}`, "stroke-width": Math.min(28, 150 / nodes.length).toFixed(1) },
      points:
        value === null
          ? []
          : [
              [x, 0],
              [x, value]
            ]
    }
  })

const hitsLook = { class: "hits" }
const missesLook = { class: "misses", "stroke-dasharray": "6 3" }

const charts = {
  requests: makeChart("Requests a second, by node", countAxis),
  hits: makeChart("Hits and misses a second", countAxis, [
    "Hits",
    sampleOf(hitsLook),
    "misses",
    sampleOf(missesLook),
    "a second"
  ]),
  memory: makeChart("Heap, by node", bytesAxis),
  entries: makeChart("Entries, by node", countAxis),
  roundTrip: makeChart("Round trip, median of the nodes", millisAxis)
}

const ofNodes = ({ nodes, time }: Snapshot, values: (node: NodeSnapshot) => ReadonlyArray<Known>): Plot => ({
  lines: timeLines(nodes, values).map((points, i) => {
    const node = nodes[i]?.node ?? ""
    return { node, look: looks(node), points }
  }),
  xLabels: timeLabels(timeRange(nodes, values, time))
})

const hitsAndMisses = ({ nodes, time }: Snapshot): Plot => ({
  lines: [
    { look: hitsLook, points: summed(nodes, ({ hits }) => hits) },
    { look: missesLook, points: summed(nodes, ({ misses }) => misses) }
  ],
  xLabels: timeLabels(timeRange(nodes, ({ hits }) => hits, time))
})

const roundTrips = ({ totals }: Snapshot): Plot => {
  const [from = 0, to = 0] = [totals[0]?.at, totals.at(-1)?.at]
  if (to <= from) return { lines: [], xLabels: timeLabels(undefined) }
  const points = totals.map(({ at, millis }): Point => [(at - from) / (to - from), millis])
  return { lines: [{ look: hitsLook, points }], xLabels: timeLabels([from, to]) }
}

export const showCharts = (snapshot: Snapshot): void => {
  const { entries, hitsPerSecond, medianMillis, missesPerSecond, nodes, requestsPerSecond } = snapshot
  showLegend(nodes)
  charts.requests(
    ofNodes(snapshot, ({ requests }) => requests),
    `Latest: ${count(requestsPerSecond)} in total`
  )
  charts.hits(hitsAndMisses(snapshot), `Latest: ${count(hitsPerSecond)} hit, ${count(missesPerSecond)} missed`)
  charts.memory(
    ofNodes(snapshot, ({ heap }) => heap),
    `Largest: ${bytes(highest(nodes.map(({ heapBytes }) => heapBytes)) || null)}`
  )
  charts.entries(
    { lines: bars(nodes, ({ entries }) => entries), xLabels: ["A bar for each node"] },
    `${count(entries)} in the cluster`
  )
  charts.roundTrip(roundTrips(snapshot), `Latest: ${millis(medianMillis)}`)
  showHighlighted()
  const ages = nodes.flatMap(({ rowAgeMillis, status }) => (status === "dead" ? [] : (rowAgeMillis ?? [])))
  const range = [...new Set([Math.min(...ages), Math.max(...ages)].map(duration))].join(" to ")
  setText(
    byId("age"),
    ages.length === 0
      ? "No live node has recorded any metrics yet."
      : `Requests, hits, misses and heap were recorded by the nodes ${range} ago.`
  )
}
