/** The shares of the ring, and what a change of it would move. */
import type { Evenness, Plan } from "../wire.js"
import { address, byId, element, setText } from "./dom.js"
import { share } from "./format.js"

const shareRow = (name: string, before: number, after: number | undefined, most: number): HTMLElement => {
  const bar = document.createElement("progress")
  bar.max = most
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

const evennessText = (evenness: ReadonlyArray<Evenness>): string =>
  evenness.map(({ imbalance, replicas }) => `${replicas}: ${imbalance.toFixed(2)}x`).join(", ")

/** Shows the answer to a what-if, or the ring as it is. */
export const showPlan = ({ evenness, imbalance, moved, moves, placement, shares, starved }: Plan): void => {
  const changes = shares.some(({ after, before }) => after !== before)
  const most = Math.max(...shares.flatMap(({ after, before }) => [after, before]))
  const raft = placement === "ring" ? "" : " In a raft cluster every node holds every key."
  setText(
    byId("plan-note"),
    changes
      ? `${share(moved)} of the keys move, and are misses until they are stored again. The largest share becomes ${imbalance.toFixed(2)}x the mean.${raft}`
      : `The largest share is ${imbalance.toFixed(2)}x the mean. By replicas: ${evennessText(evenness)}. All clients must use the same number.${raft}`
  )
  setText(byId("starved"), starved?.advice ?? "")
  byId("starved").hidden = starved === null
  const tables = [
    tableOf(
      changes ? ["Node", "Before", "After", ""] : ["Node", "Share", ""],
      shares.map(({ after, before, node }) => {
        const row = shareRow(node, before, changes ? after : undefined, most)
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
  }
  byId("shares").replaceChildren(...tables)
}
