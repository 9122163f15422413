/** The table of stores. */
import type { StoreSummary } from "../../../stores.js"
import type { Stores } from "../wire.js"
import { byId, element, setText } from "./dom.js"
import { count, duration, millis, share } from "./format.js"

const rowOf = (store: StoreSummary): HTMLElement =>
  element(
    "tr",
    "",
    element("td", "", store.store, element("small", "", store.conclusion)),
    element("td", "number", store.hitRate === null ? "–" : share(store.hitRate)),
    element("td", "number", count(store.hits)),
    element("td", "number", count(store.misses)),
    element("td", "number", count(store.loads)),
    element("td", "number", millis(store.loads === 0 ? null : store.loadMillis / store.loads)),
    element("td", "number", store.savedMillis < 60_000 ? millis(store.savedMillis) : duration(store.savedMillis)),
    element("td", "number", count(store.reloads)),
    element("td", "number", store.reloads === 0 ? "–" : share(store.unchanged / store.reloads)),
    element("td", "number", count(store.audited)),
    element("td", "number", store.audited === 0 ? "–" : count(store.outdated)),
    element("td", "number", count(store.processes))
  )

export const showStores = ({ note, stores }: Stores): void => {
  setText(byId("stores-note"), note)
  for (const id of ["stores", "stores-terms"]) byId(id).hidden = stores.length === 0
  // If programs report their stores, this section moves to the top of the page.
  const [section, place] = [byId("stores-section"), stores.length === 0 ? byId("ring-section") : byId("nodes-section")]
  if (section.nextElementSibling !== place) place.before(section)
  byId("stores-rows").replaceChildren(...stores.map(rowOf))
}
