/** The page's section for entries: it looks a key up, writes it, expires a tag and clears a store. */
import type { KeyLookup, ShownEntry, Written } from "../wire.ts"
import { byId, type Child, element } from "./dom.ts"
import { confirmed, field, messageOf, onSubmit, post, typed } from "./forms.ts"

/** Aborts the lookup that is under way. */
let lookups = new AbortController()

/**
 * Posts a request with the namespace that the user has typed, and shows the reply, as `show` renders it, or the error.
 * `what` is the key, tag or store that the request names, and `show` gets a heading that names it.
 *
 * Replies may come in any order, so each request has an element of its own. A new request removes those of earlier
 * ones, except for writes that are under way or that it repeats, as a second click does. The user must still see their
 * outcome.
 */
const postAndShow = async <A>(
  path: string,
  what: string | undefined,
  body: object,
  show: (reply: A, heading: string) => ReadonlyArray<Child>
): Promise<void> => {
  const namespace = typed("key", "namespace")
  const within = namespace === "" ? "" : ` in the namespace ${JSON.stringify(namespace)}`
  const heading = what === undefined ? "" : `${JSON.stringify(what)}${within}: `
  lookups.abort()
  lookups = new AbortController()
  const isLookup = path === "lookup"
  const request = `${path} ${heading}`
  for (const earlier of document.querySelectorAll<HTMLElement>("#answer > :not(.write[aria-busy])")) {
    if (isLookup || earlier.dataset.request !== request) earlier.remove()
  }
  const box = element("div", isLookup ? "" : "write", element("p", "note", `${heading}Asking…`))
  box.dataset.request = request
  box.ariaBusy = "true"
  byId("answer").prepend(box)
  box.scrollIntoView({ block: "nearest" })
  const shown = await post<A>(path, { ...body, namespace }, isLookup ? lookups.signal : undefined).then(
    (reply) => show(reply, heading),
    (error) => [element("p", "dead", `${heading}${messageOf(error)}`)]
  )
  box.replaceChildren(...shown)
  box.ariaBusy = null
  box.scrollIntoView({ block: "nearest" })
}

const colours = { fresh: "live", stale: "slow", ended: "dead", distrusted: "dead", unconfirmed: "" }

const entryList = ({ lines, state }: ShownEntry): HTMLElement =>
  element(
    "dl",
    "entry",
    ...lines.flatMap(([name, text]) => [
      element("dt", "", name),
      element(
        "dd",
        name === "state" ? colours[state] : "",
        name === "value" || name === "failure" ? element("pre", "", text) : text
      )
    ])
  )

const showLookup = (lookup: KeyLookup, heading: string): ReadonlyArray<Child> => {
  const { entries, found, isEnvelope, notes, value, where } = lookup
  const isValid = entries.some(({ state }) => state !== "ended" && state !== "distrusted")
  const verdict = !found ? "Not found" : isValid ? "Found" : "A miss for its store, though still stored"
  return [
    element("p", "", `${heading}${verdict} ${where}`),
    ...notes.map((note) => element("p", "slow", `${note}.`)),
    ...entries.map(entryList),
    ...(isEnvelope
      ? [element("details", "", element("summary", "", "As it is stored"), element("pre", "", value))]
      : [])
  ]
}

const write = (path: string, what: string | undefined, body: object): Promise<void> =>
  postAndShow<Written>(path, what, body, ({ note, result }, heading) => [
    element("p", note ? "slow" : "", `${heading}${result}`),
    ...(note ? [element("p", "", `${note}.`)] : [])
  ])

/**
 * Expires a tag or clears a store. It asks for confirmation first, because the namespace comes from the form for keys,
 * and an empty namespace means all namespaces.
 */
const invalidate = async (path: string, name: "tag" | "store", verb: string): Promise<void> => {
  const [what, namespace] = [typed(path, name), typed("key", "namespace")]
  const scope = namespace === "" ? "in every namespace" : `in the namespace ${JSON.stringify(namespace)}`
  if (await confirmed(`${verb} the ${name} ${JSON.stringify(what)} ${scope}?`))
    await write(path, what, { [name]: what })
}

export const followForms = (): void => {
  const key = () => typed("key", "key")
  onSubmit("key", () => postAndShow("lookup", key(), { key: key() }, showLookup))
  onSubmit("write", () =>
    write("put", key(), { key: key(), value: field("write", "value"), ttl: field("write", "ttl") })
  )
  onSubmit("expire", () => invalidate("expire", "tag", "Expire"))
  onSubmit("clear", () => invalidate("clear", "store", "Clear"))
  byId("delete").addEventListener("click", () => void write("delete", key(), { key: key() }))
  byId("flush").addEventListener("click", async () => {
    if (await confirmed("Remove all entries, of all stores and namespaces?")) await write("flush", undefined, {})
  })
}
