/** The page of `ghostdb ui`: events from the server, forms, and the theme. */
import type { NodeMemory } from "../../../../model/NodeMemory.js"
import type { Snapshot } from "../../../Snapshot.js"
import type { KeyLookup, Memories, Plan, Stores, StreamStart } from "../wire.js"
import { showCharts } from "./charts.js"
import { address, byId, type Child, element, setText } from "./dom.js"
import { showNodes } from "./nodes.js"
import { showPlan } from "./ring.js"
import { showStores } from "./stores.js"
import { summary } from "./summary.js"

const form = (id: string): HTMLFormElement => {
  const found = byId(id)
  if (!(found instanceof HTMLFormElement)) throw new Error(`#${id} is not a form`)
  return found
}

/** What the user has typed, with all its blanks. */
const typed = (id: string, name: string): string => String(new FormData(form(id)).get(name) ?? "")

const field = (id: string, name: string): string => typed(id, name).trim()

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

// Requests

const post = async <A>(path: string, body: unknown): Promise<A> => {
  const response = await fetch(path, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body)
  })
  const document = await response.json()
  if (!response.ok) throw new Error(typeof document.error === "string" ? document.error : `HTTP ${response.status}`)
  return document
}

const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error))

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

/** This is undefined while `ghostdb ui` does not answer, so that the summary keeps showing that failure. */
let lastSnapshot: Snapshot | undefined
let lastStores: Stores["stores"] | undefined

const showSummary = (): void => {
  if (lastSnapshot !== undefined) setText(byId("summary"), summary(lastSnapshot, lastStores))
}

/** The page polls slowly while no program reports, since each poll then counts as a miss on a node. */
const followStores = async (): Promise<void> => {
  const found = await post<Stores>("stores", {}).catch(() => undefined)
  if (found !== undefined) showStores(found)
  lastStores = found?.stores ?? lastStores ?? []
  showSummary()
  setTimeout(followStores, found?.stores.length === 0 ? 30_000 : 5000)
}
void followStores()

// How full the nodes are, which is shown with the next snapshot

let memories = new Map<string, NodeMemory>()

const followMemories = async (): Promise<void> => {
  memories = new Map(await post<Memories>("memory", {}).catch(() => memories))
  setTimeout(followMemories, 2000)
}
void followMemories()

// A key

const answer = (...children: ReadonlyArray<Child>): void => byId("answer").replaceChildren(...children)

const lookUp = async (): Promise<void> => {
  try {
    const { asked, found, leader, owner, standIn, value } = await post<KeyLookup>("lookup", {
      key: typed("key", "key")
    })
    const place =
      owner === null
        ? `Every node holds every key; ${leader === null ? "no node leads" : `leader: ${leader}`}.`
        : `Owner: ${owner}${standIn === null ? "" : `; if it is down, ${standIn} takes over`}.`
    const where = `${found ? "Found" : "Not found"} on ${asked}. ${place}`
    answer(
      element("p", "", found ? `${where} ghostdb get KEY --explain tells more.` : where),
      ...(found ? [element("pre", "", value)] : [])
    )
  } catch (error) {
    answer(element("p", "dead", messageOf(error)))
  }
}

const confirmed = (question: string): Promise<boolean> =>
  new Promise((resolve) => {
    const dialog = byId("confirm")
    if (!(dialog instanceof HTMLDialogElement)) return resolve(false)
    setText(byId("question"), question)
    dialog.returnValue = "no"
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true })
    dialog.showModal()
  })

const write = async (path: string, body: { readonly key?: string }): Promise<void> => {
  try {
    const { result } = await post<{ readonly result: string }>(path, body)
    answer(element("p", "", body.key === undefined ? result : `${JSON.stringify(body.key)}: ${result}`))
  } catch (error) {
    answer(element("p", "dead", messageOf(error)))
  }
}

const onSubmit = (id: string, run: () => Promise<void>): void =>
  form(id).addEventListener("submit", (event) => {
    event.preventDefault()
    void run()
  })

onSubmit("plan", plan)
onSubmit("key", lookUp)
onSubmit("write", () => {
  const entry = { key: typed("key", "key"), value: field("write", "value"), ttl: field("write", "ttl") }
  return write("put", entry)
})
byId("delete").addEventListener("click", () => void write("delete", { key: typed("key", "key") }))
byId("flush").addEventListener("click", async () => {
  if (await confirmed("Empty every node, for all its clients?")) await write("flush", {})
})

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
  const { nodes, writes }: StreamStart = JSON.parse(data)
  setText(byId("source"), nodes)
  // The tooltip has the whole text, since the heading may cut it off.
  byId("source").title = nodes
  form("write").hidden = !writes
  void plan()
})
source.addEventListener("ring", () => void plan())
source.addEventListener("snapshot", ({ data }) => {
  const snapshot: Snapshot = JSON.parse(data)
  lastSnapshot = snapshot
  showSummary()
  byId("summary").className = snapshot.live < snapshot.nodes.length ? "dead" : "live"
  document.title =
    snapshot.live < snapshot.nodes.length ? `${snapshot.nodes.length - snapshot.live} dead · GhostDB` : "GhostDB"
  showNodes(snapshot, memories)
  showEvents(snapshot)
  showCharts(snapshot)
})
source.addEventListener("error", () => {
  lastSnapshot = undefined
  setText(byId("summary"), "ghostdb ui does not answer: the data below is out of date")
  byId("summary").className = "dead"
})
