/** The page of `ghostdb ui`: events from the server, forms, and the theme. */
import type { NodeMemory } from "../../../../core/model/NodeMemory.ts"
import type { Memories, Snapshot } from "../../../reports/MonitorSnapshot.ts"
import type { Plan, Stores, StreamStart } from "../wire.ts"
import { showCharts } from "./charts.ts"
import { address, byId, element, setText } from "./dom.ts"
import { followForms } from "./entries.ts"
import { field, messageOf, onSubmit, post } from "./forms.ts"
import { showNodes } from "./nodes.ts"
import { showPlan } from "./ring.ts"
import { showStores } from "./stores.ts"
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
 * The first event of the server's stream. It is undefined while `ghostdb ui` does not answer, so that the summary keeps
 * showing that failure.
 */
let started: StreamStart | undefined
let lastSnapshot: Snapshot | undefined
let lastStores: Stores | undefined

const showSummary = (): void => {
  const line = byId("summary")
  // The class `live` makes the summary green. It is left out if the summary shows the stores' hit rate, because the
  // colour would seem to praise that rate.
  const healthy = lastStores?.stores.length ? "" : "live"
  if (started?.hasNodes === true && lastSnapshot !== undefined) {
    setText(line, summary(lastSnapshot, lastStores?.stores))
    line.className = lastSnapshot.live < lastSnapshot.nodes.length ? "dead" : healthy
  } else if (started?.hasNodes === false && lastStores !== undefined) {
    setText(line, summaryOnRedis(lastStores))
    line.className = lastStores.isUnread ? "dead" : healthy
  }
}

/**
 * Polls the stores' statistics and shows them. While no program reports any, a cache on nodes is polled only every 30
 * seconds, since each such poll counts as a miss in the nodes' metrics.
 */
const followStores = async (): Promise<void> => {
  const found = await post<Stores>("stores", {}).catch(() => undefined)
  if (found !== undefined) showStores(found)
  lastStores = found ?? lastStores ?? { stores: [], note: "", isUnread: true }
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

const source = new EventSource("events")
source.addEventListener("started", ({ data }) => {
  const start: StreamStart = JSON.parse(data)
  started = start
  setText(byId("source"), start.source)
  // The tooltip has the whole text, since the heading may cut it off.
  byId("source").title = start.source
  byId("writes").hidden = !start.writes
  root.dataset.servers = start.hasNodes ? "nodes" : "redis"
  if (start.hasNodes) void Promise.all([plan(), readMemories()])
  else setText(byId("flush"), "Flush the prefix")
  showSummary()
})
// The polls begin only now, because their interval depends on the kind of servers.
source.addEventListener("started", () => void followStores(), { once: true })
source.addEventListener("ring", () => void plan())
source.addEventListener("snapshot", ({ data }) => {
  const snapshot: Snapshot = JSON.parse(data)
  lastSnapshot = snapshot
  showSummary()
  document.title =
    snapshot.live < snapshot.nodes.length ? `${snapshot.nodes.length - snapshot.live} dead · GhostDB` : "GhostDB"
  showNodes(snapshot, memories)
  showEvents(snapshot)
  showCharts(snapshot)
})
source.addEventListener("error", () => {
  started = undefined
  setText(byId("summary"), "ghostdb ui does not answer: the data below is out of date")
  byId("summary").className = "dead"
})
