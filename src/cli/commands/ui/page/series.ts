/** Puts the samples of metrics ("rows") that several nodes have recorded on one time line, for the charts. Pure. */
import type { Known, NodeSnapshot } from "../../../reports/MonitorSnapshot.ts"

/** A point of a line: its horizontal position, from 0 to 1, and its value. */
export type Point = readonly [place: number, value: Known]

/** Turns values into evenly spaced points, with the last one at the right edge. */
export const evenly = (values: ReadonlyArray<Known>): ReadonlyArray<Point> =>
  values.map((value, i) => [values.length < 2 ? 1 : i / (values.length - 1), value])

type Timed = Pick<NodeSnapshot, "status" | "rowAgeMillis" | "rowPeriodMillis">

/**
 * How far a node's last sample of metrics is `behind` the newest sample of all nodes, and the `period` between its
 * samples, in milliseconds. `newest` is the age of that newest sample.
 */
const timesOf = (node: Timed, newest: number) => ({
  behind: (node.rowAgeMillis ?? newest) - newest,
  period: Math.max(node.rowPeriodMillis ?? 0, 1)
})

const newestAge = (nodes: ReadonlyArray<Timed>): number =>
  nodes.reduce((least, { rowAgeMillis }) => Math.min(least, rowAgeMillis ?? least), Infinity)

/**
 * The time span of a chart, in milliseconds: the longest history of `values` among the nodes that are not dead, or
 * among all nodes if all are dead.
 */
const windowOf = <N extends Timed>(nodes: ReadonlyArray<N>, values: (node: N) => ReadonlyArray<Known>): number => {
  const live = nodes.filter(({ status }) => status !== "dead")
  return (live.length > 0 ? live : nodes).reduce(
    (longest, node) => Math.max(longest, (values(node).length - 1) * timesOf(node, 0).period),
    1
  )
}

/** The times at the left and right edge of a chart, in epoch milliseconds. */
export type TimeRange = readonly [from: number, to: number]

/** The times that {@link timeLines} and {@link summed} cover. Undefined while no node has values. */
export const timeRange = <N extends Timed>(
  nodes: ReadonlyArray<N>,
  values: (node: N) => ReadonlyArray<Known>,
  now: number
): TimeRange | undefined => {
  const to = now - newestAge(nodes)
  return Number.isFinite(to) && nodes.some((node) => values(node).length > 0)
    ? [to - windowOf(nodes, values), to]
    : undefined
}

/**
 * The top of a vertical axis: the smallest round number that is at least `highest`, which must be positive. Half of the
 * result is round too.
 */
export const axisTop = (highest: number): number => {
  const power = 10 ** Math.floor(Math.log10(highest))
  return power * ([1, 2, 4, 6, 8].find((step) => step * power >= highest) ?? 10)
}

/** The points of each node's line, on a time axis that all nodes share. A dead node's line ends at its last sample. */
export const timeLines = <N extends Timed>(
  nodes: ReadonlyArray<N>,
  values: (node: N) => ReadonlyArray<Known>
): ReadonlyArray<ReadonlyArray<Point>> => {
  const newest = newestAge(nodes)
  const span = windowOf(nodes, values)
  return nodes.map((node) => {
    const { behind, period } = timesOf(node, newest)
    const all = values(node)
    return all.flatMap((value, i): ReadonlyArray<Point> => {
      const x = 1 - (behind + (all.length - 1 - i) * period) / span
      return x >= 0 ? [[x, value]] : []
    })
  })
}

const steps = 60

/** The points of a line that sums `values` over all nodes. A node counts only for the times that its samples cover. */
export const summed = <N extends Timed>(
  nodes: ReadonlyArray<N>,
  values: (node: N) => ReadonlyArray<Known>
): ReadonlyArray<Point> => {
  const newest = newestAge(nodes)
  const span = windowOf(nodes, values)
  return Array.from({ length: steps }, (_, step): Point => {
    const x = step / (steps - 1)
    const known = nodes.flatMap((node) => {
      const { behind, period } = timesOf(node, newest)
      const all = values(node)
      const back = Math.round(((1 - x) * span - behind) / period)
      // The newest sample of a node that is not dead also counts for all later times, until the node records another.
      return all[all.length - 1 - (node.status === "dead" ? back : Math.max(back, 0))] ?? []
    })
    return [x, known.length === 0 ? null : known.reduce((a, b) => a + b)]
  })
}
