/** The table of stores. Each store has a row of numbers, and a row of bars that show how its reads and loads ended. */
import { glossary, loadParts, type Part, readParts } from "../../../reports/reasons.ts"
import type { StoreSummary } from "../../../reports/StoreSummary.ts"
import type { Stores } from "../wire.ts"
import { byId, element, setText } from "./dom.ts"
import { count, duration, millis, share } from "./format.ts"

const columns: ReadonlyArray<readonly [title: string, text: (store: StoreSummary) => string]> = [
  ["Hit rate", ({ hitRate }) => (hitRate === null ? "–" : share(hitRate))],
  ["Hits", ({ hits }) => count(hits)],
  ["Misses", ({ misses }) => count(misses)],
  ["Loads", ({ loads }) => count(loads)],
  ["Mean load", ({ loadMillis, loads }) => millis(loads === 0 ? null : loadMillis / loads)],
  ["Time saved", ({ savedMillis }) => (savedMillis < 60_000 ? millis(savedMillis) : duration(savedMillis))],
  ["Reloads", ({ reloads }) => count(reloads)],
  ["Same reloads", ({ reloads, unchanged }) => (reloads === 0 ? "–" : share(unchanged / reloads))],
  ["Audited", ({ audited }) => count(audited)],
  ["Outdated", ({ audited, outdated }) => (audited === 0 ? "–" : count(outdated))],
  ["Failed audits", ({ failedAudits }) => count(failedAudits)],
  ["Processes", ({ processes }) => count(processes)]
]

/** A bar segment or legend swatch. Its pattern is for people who cannot tell colours apart. */
const fill = ({ look }: Part): HTMLElement => element("i", `fill fill${look}`)

/** A stacked bar with a segment for each outcome of a store's reads or loads, and its legend in the same order. */
const barOf = (title: string, parts: ReadonlyArray<Part>): HTMLElement => {
  const bar = element("div", "parts")
  bar.setAttribute("aria-hidden", "true")
  for (const part of parts) {
    const segment = bar.appendChild(fill(part))
    segment.style.flexGrow = String(part.share * 100)
    segment.title = `${part.name}: ${count(part.count)}`
  }
  const legend = parts.map((part) => element("li", "", fill(part), `${part.name} ${share(part.share)}`))
  return element("div", "why", element("span", "", title), bar, element("ul", "", ...legend))
}

/** A line with the loads that an invalidation has caused in vain, if there are any. */
const unchangedOf = ({ loads, unchangedAfterInvalidation = 0 }: StoreSummary): ReadonlyArray<HTMLElement> => {
  const text = `Unchanged after an invalidation: ${count(unchangedAfterInvalidation)} of ${count(loads)} loads`
  return unchangedAfterInvalidation === 0 ? [] : [element("div", "unchanged", text)]
}

const rowsOf = (store: StoreSummary): ReadonlyArray<HTMLElement> => {
  const numbers = columns.map(([title, text]) => {
    const cell = element("td", "number", text(store))
    // A narrow window has no row of titles, and shows the column's title in the cell.
    cell.dataset.title = title
    return cell
  })
  const [reads, loads] = [readParts(store), loadParts(store)]
  const why = element(
    "td",
    "",
    ...(reads.length > 0 ? [barOf("Reads", reads)] : []),
    ...(loads.length > 0 ? [barOf("Loads", loads)] : []),
    ...unchangedOf(store),
    ...(store.conclusion === "" ? [] : [element("p", "conclusion", store.conclusion)])
  )
  why.setAttribute("colspan", String(columns.length + 1))
  return [element("tr", "numbers", element("td", "", store.store), ...numbers), element("tr", "reasons", why)]
}

const termsOf = (title: string, parts: ReadonlyArray<Part>): ReadonlyArray<HTMLElement> => {
  const terms = glossary(parts).map((part) =>
    element("li", "", fill(part), element("b", "", part.name), `: ${part.meaning}`)
  )
  return terms.length === 0 ? [] : [element("div", "", element("h3", "", title), element("ul", "", ...terms))]
}

byId("stores-titles").append(
  ...columns.map(([title]) => {
    const cell = element("th", "number", title)
    cell.setAttribute("scope", "col")
    return cell
  })
)

export const showStores = ({ note, stores }: Stores): void => {
  setText(byId("stores-note"), note)
  for (const id of ["stores", "stores-terms"]) byId(id).hidden = stores.length === 0
  // If programs report their stores, this section moves to the top of the page.
  const [section, next] = [byId("stores-section"), stores.length === 0 ? byId("ring-section") : byId("nodes-section")]
  if (section.nextElementSibling !== next) next.before(section)
  byId("stores-rows").replaceChildren(...stores.flatMap(rowsOf))
  byId("stores-reasons").replaceChildren(
    ...termsOf("Why reads missed", stores.flatMap(readParts)),
    ...termsOf("Why loads stored nothing", stores.flatMap(loadParts))
  )
}
