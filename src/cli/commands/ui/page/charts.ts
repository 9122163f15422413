/** The charts: a line for each node, which has the same colour and dashes in all of them. */
import type { Known, NodeSnapshot, Snapshot } from "../../../Snapshot.js"
import { address, byId, type Child, element, setText, svg } from "./dom.js"
import { bytes, count, duration, millis } from "./format.js"
import { evenly, type Point, summed, timeLines } from "./series.js"

const width = 240
const height = 60

const highest = (values: ReadonlyArray<Known>): number =>
  values.reduce<number>((high, value) => Math.max(high, value ?? 0), 0)

/** The line through the points, with gaps for unknown values. */
export const linePath = (points: ReadonlyArray<Point>, high: number, width: number, height: number): string => {
  let pen = "M"
  return points
    .map(([place, value]) => {
      if (value === null) {
        pen = "M"
        return ""
      }
      const y = height - 2 - (high > 0 ? Math.min(value / high, 1) : 0) * (height - 4)
      const step = `${pen}${(place * width).toFixed(1)} ${y.toFixed(1)}`
      pen = "L"
      return step
    })
    .join("")
}

// The look of a node

const colours = 6
const dashes = ["", "7 3", "2 3", "10 3 2 3", "5 2 2 2 2 2"]

/** Neighbours differ in both, and 30 nodes in one of them: who sees no colours still has the dashes. */
const lookOf = (i: number): Readonly<Record<string, string>> => ({
  class: `colour${i % colours}`,
  "stroke-dasharray": dashes[(i + Math.floor(i / colours)) % dashes.length] ?? ""
})

/** The positions of the nodes in the nodes file, which do not change with their state. */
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
  /** The node that it is about; undefined for the cluster. */
  readonly node?: string
  readonly look: Readonly<Record<string, string>>
  readonly points: ReadonlyArray<Point>
}

type Update = (lines: ReadonlyArray<Line>, now: string, unit?: (value: number) => string) => void

const draw = (path: Element, { look, node }: Line, d: string): void => {
  for (const [name, value] of Object.entries({ ...look, d })) path.setAttribute(name, value)
  if (node === undefined) path.removeAttribute("data-node")
  else path.setAttribute("data-node", node)
}

/** A piece of the line that has this look. */
const sampleOf = (look: Readonly<Record<string, string>>): SVGElement => {
  const sample = svg("svg", { class: "sample", viewBox: "0 0 36 8", "aria-hidden": "true" })
  sample.append(svg("path", { ...look, d: "M0 4H36" }))
  return sample
}

const makeChart = (title: string, legend: ReadonlyArray<Child> = [title]): Update => {
  const [label, scale] = [element("b", "value"), element("span", "scale")]
  const drawing = svg("svg", {
    viewBox: `0 0 ${width} ${height}`,
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": title
  })
  byId("charts").append(
    element("figure", "", element("figcaption", "", element("span", "", ...legend), label), scale, drawing)
  )
  return (lines, now, unit = count) => {
    setText(label, now)
    const high = highest(lines.flatMap(({ points }) => points.map(([, value]) => value)))
    setText(scale, high > 0 ? unit(high) : "")
    while (drawing.children.length > lines.length) drawing.lastChild?.remove()
    lines.forEach((line, i) => {
      const path = drawing.children[i] ?? drawing.appendChild(svg("path", {}))
      draw(path, line, linePath(line.points, high, width, height))
    })
  }
}

/** A bar from the bottom for each node, as a line with two points. */
const bars = (nodes: ReadonlyArray<NodeSnapshot>, values: (node: NodeSnapshot) => Known): ReadonlyArray<Line> =>
  nodes.map((node, i) => {
    const place = (i + 0.5) / nodes.length
    const { class: colour = "" } = looks(node.node)
    const value = values(node)
    return {
      node: node.node,
      look: { class: `bar ${colour}`, "stroke-width": Math.min(28, 150 / nodes.length).toFixed(1) },
      points:
        value === null
          ? []
          : [
              [place, 0],
              [place, value]
            ]
    }
  })

const hitsLook = { class: "hits" }
const missesLook = { class: "misses", "stroke-dasharray": "6 3" }

const charts = {
  requests: makeChart("Requests a second"),
  hits: makeChart("Hits and misses a second", ["Hits", sampleOf(hitsLook), "misses", sampleOf(missesLook), "/ s"]),
  memory: makeChart("Heap of each node"),
  entries: makeChart("Entries of each node"),
  roundTrip: makeChart("Median round trip")
}

const ofNodes = (
  nodes: ReadonlyArray<NodeSnapshot>,
  values: (node: NodeSnapshot) => ReadonlyArray<Known>
): ReadonlyArray<Line> =>
  timeLines(nodes, values).map((points, i) => {
    const node = nodes[i]?.node ?? ""
    return { node, look: looks(node), points }
  })

/** Draws all charts. */
export const showCharts = (snapshot: Snapshot): void => {
  const { entries, medianMillis, nodes, requestsPerSecond, totals } = snapshot
  showLegend(nodes)
  charts.requests(
    ofNodes(nodes, ({ requests }) => requests),
    count(requestsPerSecond)
  )
  charts.hits(
    [
      { look: hitsLook, points: summed(nodes, ({ hits }) => hits) },
      { look: missesLook, points: summed(nodes, ({ misses }) => misses) }
    ],
    `${count(snapshot.hitsPerSecond)} / ${count(snapshot.missesPerSecond)}`
  )
  charts.memory(
    ofNodes(nodes, ({ heap }) => heap),
    bytes(highest(nodes.map(({ heapBytes }) => heapBytes)) || null),
    bytes
  )
  charts.entries(
    bars(nodes, ({ entries }) => entries),
    count(entries)
  )
  charts.roundTrip(
    [{ look: hitsLook, points: evenly(totals.map(({ millis }) => millis)) }],
    millis(medianMillis),
    millis
  )
  showHighlighted()
  const ages = nodes.flatMap(({ rowAgeMillis, status }) => (status === "dead" ? [] : (rowAgeMillis ?? [])))
  const range = [...new Set([Math.min(...ages), Math.max(...ages)].map(duration))].join(" to ")
  setText(
    byId("age"),
    ages.length === 0
      ? "No node that answers has written a row of metrics yet."
      : `Requests, hits, misses and heap were recorded by the nodes ${range} ago.`
  )
}
