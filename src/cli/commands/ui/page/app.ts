/** The page of `ghostdb ui`: events from the server, forms, and the theme. */
import type { NodeMemory } from "../../../../core/model/NodeMemory.ts"
import type { Memories, Snapshot } from "../../../reports/MonitorSnapshot.ts"
import type { NodesState, Plan, RedisState, Stores, StreamStart } from "../wire.ts"
import { showCharts } from "./charts.ts"
import { address, byId, element, setText } from "./dom.ts"
import { followForms } from "./entries.ts"
import { field, hasEnded, messageOf, onSubmit, post } from "./forms.ts"
import { showNodes } from "./nodes.ts"
import { poll } from "./polls.ts"
import { showPlan } from "./ringPlan.ts"
import { showStores } from "./storeTable.ts"
import { summary, summaryOnRedis } from "./summary.ts"

// Events

let lastEvents = ""

const showEvents = ({ events }: Snapshot): void => {
  const last = JSON.stringify([events.length, events.at(-1)])
  if (last === lastEvents) return
  lastEvents = last
  const lines = events
    .toReversed()
    .map(({ at, detail, kind, node }) =>
      element(
        "li",
        "",
        element("time", "", new Date(at).toLocaleTimeString()),
        element("b", kind === "dead" || kind === "live" ? kind : "", kind),
        address(node),
        ` ${detail}`
      )
    )
  byId("events").replaceChildren(...(lines.length > 0 ? lines : [element("li", "note", "No events yet.")]))
}

// The ring

const plan = async (): Promise<void> => {
  try {
    showPlan(
      await post<Plan>("ring", {
        add: field("plan", "add"),
        remove: field("plan", "remove"),
        replicas: field("plan", "replicas")
      })
    )
  } catch (error) {
    setText(byId("plan-note"), messageOf(error))
  }
}

// The line at the top

/**
 * The first event of the last poll. It is undefined while `ghostdb ui` does not answer, so that the summary keeps
 * showing that failure.
 */
let started: StreamStart | undefined
let lastSnapshot: NodesState | undefined
let lastMasters: RedisState | undefined
let lastStores: Stores | undefined

const showSummary = (): void => {
  const line = byId("summary")
  // The class `live` makes the summary green. It is left out if the summary shows the stores' hit rate, because the
  // colour would seem to praise that rate.
  const healthy = lastStores?.stores.length ? "" : "live"
  if (started?.hasNodes === true && lastSnapshot !== undefined) {
    setText(line, summary(lastSnapshot, lastStores?.stores))
    line.className = lastSnapshot.live < lastSnapshot.nodes.length ? "dead" : healthy
  } else if (started?.hasNodes === false && lastMasters !== undefined && lastStores !== undefined) {
    setText(line, summaryOnRedis(lastMasters, lastStores))
    line.className = lastMasters.silent.length > 0 || lastStores.isUnread ? "dead" : healthy
  }
}

/** Shows a warning that stays in view wherever the page is scrolled to, or hides it if the text is empty. */
const showWarning = (id: "ended" | "other-ring", text: string): void => {
  setText(byId(id), text)
  byId(id).hidden = text === ""
}

const showTitle = (dead: number): void => {
  document.title = dead > 0 ? `${dead} dead · GhostDB` : "GhostDB"
}

/**
 * While no program reports statistics, a cache on nodes is polled only every 30 seconds, since each such poll counts as
 * a miss in the nodes' metrics.
 */
const followStores = async (): Promise<void> => {
  const found = await post<Stores>("stores", {}).catch(() => undefined)
  if (found !== undefined) showStores(found)
  lastStores = found ?? lastStores
  showSummary()
  setTimeout(followStores, found?.stores.length === 0 && !found.isUnread && started?.hasNodes !== false ? 30_000 : 5000)
}

// The memory usage of the nodes. It is polled separately, and shown when the next `snapshot` event arrives.

let memories = new Map<string, NodeMemory>()

const readMemories = async (): Promise<void> => {
  if (started?.hasNodes === true) memories = new Map(await post<Memories>("memory", {}).catch(() => memories))
}

const followMemories = async (): Promise<void> => {
  await readMemories()
  setTimeout(followMemories, 2000)
}
void followMemories()

onSubmit("plan", plan)
followForms()

// The theme, and events from the server

const root = document.documentElement
const dark = matchMedia("(prefers-color-scheme: dark)")
const followSystem = () => {
  root.dataset.theme = dark.matches ? "dark" : "light"
}
followSystem()
dark.addEventListener("change", followSystem)
byId("theme").addEventListener("click", () => {
  root.dataset.theme = root.dataset.theme === "dark" ? "light" : "dark"
})

let lastRing = ""

const source = poll((since) => {
  started = undefined
  lastRing = ""
  showWarning("ended", `${hasEnded}. If you start it again, open the new address that it prints.`)
  setText(byId("summary"), `The data below is out of date: it is from ${since.toLocaleTimeString()}`)
  byId("summary").className = "dead"
  document.title = "ended · GhostDB"
})
source.addEventListener("started", ({ data }) => {
  if (started !== undefined) return
  const start: StreamStart = JSON.parse(data)
  started = start
  showWarning("ended", "")
  setText(byId("source"), start.source)
  // The tooltip has the whole text, since the heading may cut it off.
  byId("source").title = start.source
  byId("writes").hidden = !start.writes
  root.dataset.servers = start.hasNodes ? "nodes" : "redis"
  if (!start.hasNodes) setText(byId("flush"), "Flush the prefix")
  void readMemories()
})
// The stores are polled only from now on, because their interval depends on the kind of servers.
source.addEventListener("started", () => void followStores(), { once: true })
source.addEventListener("ring", ({ data }) => {
  if (data !== lastRing) void plan()
  lastRing = data
})
source.addEventListener("snapshot", ({ data }) => {
  const snapshot: NodesState = JSON.parse(data)
  const { live, nodes, otherRing } = snapshot
  lastSnapshot = snapshot
  showSummary()
  showTitle(nodes.length - live)
  showWarning("other-ring", otherRing === null ? "" : `This page may ask the wrong node for a key: ${otherRing}.`)
  showNodes(snapshot, memories)
  showEvents(snapshot)
  showCharts(snapshot)
})
source.addEventListener("masters", ({ data }) => {
  const masters: RedisState = JSON.parse(data)
  lastMasters = masters
  showSummary()
  showTitle(masters.silent.length)
})
