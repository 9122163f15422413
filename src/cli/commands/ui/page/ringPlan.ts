/** Shows each node's share of the hash ring, and which keys a change of the nodes or replicas would move. */
import type { AssumedReplicas, Plan } from "../wire.ts"
import { address, byId, element, setText } from "./dom.ts"
import { share } from "./format.ts"

const shareRow = (name: string, before: number, after: number | undefined, maxShare: number): HTMLElement => {
  const bar = document.createElement("progress")
  bar.max = maxShare
  bar.value = after ?? before
  bar.setAttribute("aria-label", `share of ${name}`)
  const cells = [element("td", "", address(name)), element("td", "number", share(before))]
  if (after !== undefined) cells.push(element("td", "number", share(after)))
  return element("tr", "", ...cells, element("td", "bars", bar))
}

const tableOf = (titles: ReadonlyArray<string>, body: ReadonlyArray<HTMLElement>): HTMLElement =>
  element(
    "table",
    "",
    element(
      "thead",
      "",
      element(
        "tr",
        "",
        ...titles.map((title, i) =>
          element("th", title === "" ? "bars" : i > 0 && title !== "To" ? "number" : "", title)
        )
      )
    ),
    element("tbody", "", ...body)
  )

const sources: Readonly<Record<AssumedReplicas["source"], string>> = {
  option: "from --replicas or $GHOSTDB_REPLICAS",
  file: "from the nodes file",
  default: "the default, since neither the nodes file nor --replicas gives a number"
}

/** The table of how evenly each number of replicas would spread the keys. */
const evennessTable = ({ assumed, evenness }: Plan): HTMLElement =>
  tableOf(
    ["With replicas", "Smallest share", "Largest share"],
    evenness.map(({ largest, replicas, smallest }) =>
      element(
        "tr",
        "",
        element("td", "", replicas === assumed.replicas ? element("b", "", `${replicas} (assumed)`) : `${replicas}`),
        element("td", "number", share(smallest)),
        element("td", "number", share(largest))
      )
    )
  )

/** Shows what the change in the form would do to the ring, or the ring as it is if there is no change. */
export const showPlan = (plan: Plan): void => {
  const { assumed, imbalance, moved, moves, placement, shares, starved } = plan
  setText(
    byId("assumed"),
    `This page assumes replicas: ${assumed.replicas}, ${sources[assumed.source]}. Each node has that many points on the hash ring, and all clients must use the same number.`
  )
  const changes = shares.some(({ after, before }) => after !== before)
  const maxShare = Math.max(...shares.flatMap(({ after, before }) => [after, before]))
  const raft = placement === "ring" ? "" : " In a raft cluster every node holds every key."
  setText(
    byId("plan-note"),
    changes
      ? `${share(moved)} of the keys move, and are misses until they are stored again. The busiest node then gets ${imbalance.toFixed(2)} times an even share.${raft}`
      : `The busiest node gets ${imbalance.toFixed(2)} times an even share of the keys.${raft}`
  )
  setText(byId("starved"), starved?.advice ?? "")
  byId("starved").hidden = starved === null
  const tables = [
    tableOf(
      changes ? ["Node", "Before", "After", ""] : ["Node", "Share", ""],
      shares.map(({ after, before, node }) => {
        const row = shareRow(node, before, changes ? after : undefined, maxShare)
        row.classList.toggle("slow", starved?.nodes.includes(node) === true)
        return row
      })
    )
  ]
  if (changes) {
    const cells = moves.map((move) =>
      element(
        "tr",
        "",
        element("td", "", address(move.from)),
        element("td", "", address(move.to)),
        element("td", "number", share(move.share))
      )
    )
    tables.push(tableOf(["From", "To", "Share"], cells))
  } else if (shares.length > 1) tables.push(evennessTable(plan))
  byId("shares").replaceChildren(...tables)
}
