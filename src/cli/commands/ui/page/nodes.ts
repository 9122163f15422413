/** The table of nodes: those that need attention come first. */
import type { NodeMemory } from "../../../../core/model/NodeMemory.ts"
import { type NodeSnapshot, unhealthyFirst } from "../../../reports/MonitorSnapshot.ts"
import type { NodesState } from "../wire.ts"
import { highlights, linePath } from "./charts.ts"
import { address, byId, element, setText, svg } from "./dom.ts"
import { bytes, duration, millis, period, share, shortCount } from "./format.ts"
import { evenly } from "./series.ts"

const stateText = (node: NodeSnapshot): string =>
  node.leads && node.status !== "dead" ? `${node.status}, leader` : node.status

interface TableRow {
  readonly element: HTMLElement
  readonly update: (
    node: NodeSnapshot,
    memory: NodeMemory | undefined,
    hitRate: number,
    time: number,
    high: number
  ) => void
}

const makeRow = (name: string): TableRow => {
  const [state, since, time, p99, entries, hits] = ["state", "", "", "", "", ""].map((name) => element("span", name))
  const [taken, evictions] = [element("span", ""), element("span", "")]
  const [why, maxEntries, maxBytes] = [element("small", ""), element("small", ""), element("small", "")]
  const path = svg("path", {})
  const spark = svg("svg", {
    class: "spark",
    viewBox: "0 0 160 24",
    preserveAspectRatio: "none",
    "aria-hidden": "true"
  })
  spark.append(path)
  const row = element(
    "tr",
    "",
    element("td", "", address(name)),
    element("td", "", state!, why),
    element("td", "wide", since!),
    element("td", "wide number", time!),
    element("td", "widest number", p99!),
    element("td", "widest", spark),
    element("td", "number", entries!, maxEntries),
    element("td", "number", taken, maxBytes),
    element("td", "number", evictions),
    element("td", "wide number", hits!)
  )
  highlights(row, name)
  return {
    element: row,
    update: (node, memory, hitRate, now, high) => {
      state!.className = `state ${node.status}`
      setText(state!, stateText(node))
      setText(why, node.detail ?? (node.dialect === null ? "" : `protocol ${node.dialect}`))
      setText(since!, duration(now - node.since))
      setText(time!, millis(node.lastMillis))
      setText(p99!, millis(node.p99Millis))
      setText(entries!, shortCount(node.entries))
      // The limit on entries is shown only from half of it on, since most nodes fill their memory long before.
      const isNear = memory !== undefined && (node.entries ?? 0) >= memory.maxEntries / 2
      setText(maxEntries, isNear ? `of ${shortCount(memory.maxEntries)}` : "")
      setText(taken, bytes(memory?.bytes ?? null))
      setText(maxBytes, memory === undefined ? "" : `of ${bytes(memory.maxBytes)}`)
      setText(evictions, shortCount(memory?.evictions ?? null))
      setText(hits!, Number.isNaN(hitRate) ? "–" : share(hitRate))
      path.setAttribute("d", linePath(evenly(node.roundTrips), high, 160, 24))
    }
  }
}

const rows = new Map<string, TableRow>()

/** Shows each node; a row moves only when its place among the others has changed. */
export const showNodes = ({ gets, nodes, time }: NodesState, memories: ReadonlyMap<string, NodeMemory>): void => {
  const body = byId("nodes").querySelector("tbody")!
  const names = new Set(nodes.map(({ node }) => node))
  for (const [name, row] of rows) {
    if (names.has(name)) continue
    row.element.remove()
    rows.delete(name)
  }
  const high = nodes.flatMap(({ roundTrips }) => roundTrips).reduce<number>((high, one) => Math.max(high, one ?? 0), 0)
  const hitRates = new Map(gets?.nodes.map(({ hits, misses, node }) => [node, hits / (hits + misses)]))
  setText(
    byId("gets-period"),
    gets === null
      ? "No live node has recorded its gets yet."
      : `Gets found: ${period(gets, time)}, without this page's own reads. A store's read also gets each of its tags, so this is not its hit rate.`
  )
  nodes.toSorted(unhealthyFirst).forEach((node, i) => {
    const row = rows.get(node.node) ?? makeRow(node.node)
    rows.set(node.node, row)
    const there = body.children[i]
    if (there !== row.element) body.insertBefore(row.element, there ?? null)
    const memory = node.status === "dead" ? undefined : memories.get(node.node)
    row.update(node, memory, hitRates.get(node.node) ?? Number.NaN, time, high)
  })
}
